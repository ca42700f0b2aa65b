"""Requests to other brokers, and to the store of tiered storage.

In dependency order: addresses, receive_buffer, connection_core, connection, login, identity, broker_client, stores.
"""
