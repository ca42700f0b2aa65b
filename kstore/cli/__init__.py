"""The command `kstore`: clients of a running broker, and tools that read log directories without one.

In dependency order: terminal, clients, inspection, admin, moves, archives, values, exports, backups, repair, joining,
commands, console, main, container, ephemeral_server, server.
"""
