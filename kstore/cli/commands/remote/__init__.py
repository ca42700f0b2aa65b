"""The commands for the store of tiered storage.

In dependency order: init, listing, copying, restore, rebuild, adopt, close, command.
"""
