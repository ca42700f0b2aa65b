"""Requests to other brokers. In dependency order: addresses, connection, login, identity, broker_client."""
