"""Requests to other brokers. In dependency order: connection, login, broker_client."""
