"""Reads command lines, and writes tables, progress and errors. No module here talks to a broker.

In dependency order: errors, held_signals, output, streams, pipes, replacing, progress, places, transaction_wait,
habits, arguments, store_options.
"""
