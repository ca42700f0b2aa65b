"""`kstore consume`: reads records from a cluster, and prints them or saves them in a file.

In dependency order: consumed, printers, hidden, group_offsets, reading, sharing, saving, command.
"""
