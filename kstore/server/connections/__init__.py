"""The broker's sockets. This package belongs to the layer of `kstore.server`.

In dependency order: sockets, turn_cost, turn_scheduler, memory_budget, frame_buffer, send_queue, connection,
sasl_session, tls_stream, peer_socket, loop_timer, callbacks, poller.
"""
