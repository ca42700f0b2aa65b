"""Kafka's messages as bytes.

In dependency order: wire, produce_fetch, follower_fetch.
"""
