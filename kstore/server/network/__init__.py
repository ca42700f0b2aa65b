"""Listening sockets and connections, in dependency order: event_loop, binding, connection_limits, old_clients,
unsent_responses, listener, inter_broker_listener."""
