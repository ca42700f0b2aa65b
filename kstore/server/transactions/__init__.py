"""Transactions, in dependency order: stored_producers, verification, addition, marker_appends, marker_writer,
marker_repair, transaction_runner, transaction_coordinator.
"""
