"""`kstore groups`: consumer groups and share groups.

In dependency order: config, command.
"""
