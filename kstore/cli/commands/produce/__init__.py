"""`kstore produce`: reads records from files, and sends them.

In dependency order: records, streams, csv_rows, json_items, inputs, command.
"""
