"""The decisions of the controller in a cluster with ZooKeeper.

In dependency order: election, last_replica_standing, log_comparison, log_end_tracker, preferred_leaders,
alter_partition, plan, broker_requests, controller_decisions.
"""
