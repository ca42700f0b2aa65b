"""The commands for the store of tiered storage.

In dependency order: listing, command.
"""
