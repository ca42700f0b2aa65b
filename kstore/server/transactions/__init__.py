"""Transactions, in dependency order: marker_connections, stored_producers,
other_brokers, verification, addition, marker_append, marker_writer, marker_repair,
transaction_runner, transaction_coordinator, produce_checks.
"""
