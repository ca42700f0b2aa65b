"""Sends a log to a topic of a broker, each record exactly once.

In dependency order: position, sender, origin, clients, destination, pace, forwarder, forward.
"""
