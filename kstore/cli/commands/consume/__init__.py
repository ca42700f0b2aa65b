"""`kstore consume`: reads records from a cluster, and prints them.

In dependency order: consumed, printers, hidden, group_offsets, reading, sharing, command.
"""
