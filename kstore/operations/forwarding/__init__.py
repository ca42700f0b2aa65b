"""Sends a log to a topic of a broker, each record exactly once.

In dependency order: position, origin, clients, destination, pace, forwarder, forward.
"""
