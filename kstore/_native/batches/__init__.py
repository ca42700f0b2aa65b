"""Record batches in memory: reading, checking and building them.

In dependency order: dates, record, batch, builder.
"""
