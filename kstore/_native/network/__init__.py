"""The broker's sockets. This package belongs to the layer of `kstore.server`.

In dependency order: memory_budget, connection, poller, sasl_session, tls_stream.
"""
