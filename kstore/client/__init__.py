"""Requests to other brokers, and to the store of tiered storage.

In dependency order: addresses, connection, login, identity, broker_client, stores.
"""
