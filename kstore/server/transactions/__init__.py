"""Transactions, in dependency order: marker_connections, stored_producers,
other_brokers, verification, addition, marker_append, marker_writer,
transaction_runner, transaction_coordinator, produce_checks.
"""
