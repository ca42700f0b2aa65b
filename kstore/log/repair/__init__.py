"""Repairs the files of a log with the batches of another copy (rule heal-in-place).

In dependency order: patch, new_indexes, new_history, without_copy.
"""
