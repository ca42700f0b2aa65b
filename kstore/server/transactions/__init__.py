"""Transactions, in dependency order: stored_producers, verification, addition, marker_append, marker_writer,
marker_repair, transaction_runner, transaction_coordinator, produce_checks.
"""
