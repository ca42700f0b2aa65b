"""The loops of the group coordinator over offsets, members and records. `kstore.coordinator` makes the decisions.

In dependency order: rows, members, offsets, offset_records, last_records, tables.
"""
