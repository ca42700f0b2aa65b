"""`kstore produce`: reads records from files, and sends them.

In dependency order: places, limits, streams, csv_rows, json_items, inputs, sending, command.
"""
