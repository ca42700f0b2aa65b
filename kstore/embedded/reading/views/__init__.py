"""A log as a data frame or as a mapping. In dependency order: parts, log_parts, stream_exit, columns, arrow, scan,
table_core, table.
"""
