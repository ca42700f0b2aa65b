"""Listening sockets and connections, in dependency order: event_loop, binding, connection_limits, old_clients,
listener, inter_broker_listener."""
