"""The native side of the broker's connections: their frames, TLS and turns, and the poller that serves them.

In dependency order: sockets, turn_cost, turn_scheduler, memory_budget, frame_buffer, send_queue, connection,
tls_stream, peer_socket, loop_timer, callbacks, poller.
"""
