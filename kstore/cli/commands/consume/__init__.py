"""`kstore consume`: reads records from a cluster, and prints them.

In dependency order: consumed, printers, hidden, reading, sharing, command.
"""
