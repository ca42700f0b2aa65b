"""Handlers of the requests that only a cluster with ZooKeeper has, or handles in its own way.

In dependency order: addressee, allocate_producer_ids, alter_partition, controlled_shutdown, leader_and_isr,
stop_replica, update_features, update_metadata.
"""
