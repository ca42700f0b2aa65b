"""`kstore produce`: reads records from files, and sends them.

In dependency order: records, command.
"""
