"""Produce and Fetch requests, and their waiting. This package belongs to the layer of `kstore.server`.

In dependency order: purgatory, turn_changes, dispatcher, fetch_session, consumer_fetch, ordinary_produce.
"""
