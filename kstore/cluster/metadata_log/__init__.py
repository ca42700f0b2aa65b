"""Kafka's metadata log: on the disk of a broker on its own, or fetched from KRaft controllers.

In dependency order: metadata_replay, quorum_state, snapshot, bootstrap, metadata_load, metadata_log, metadata_follower.
"""
