"""Record batches in memory: reading, checking and building them.

In dependency order: record, batch, replicated, builder.
"""
