"""`kstore produce`: reads records from files, and sends them.

In dependency order: places, limits, streams, json_items, inputs, stall_watch, stall_reasons, first_records, sending,
command.
"""
