"""Requests to other brokers. In dependency order: fetch_response, connection, login, broker_client."""
