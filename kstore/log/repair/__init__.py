"""Repairs the files of a log with the batches of another copy (rule heal-in-place).

In dependency order: patch, new_indexes, log_replacement, without_copy.
"""
