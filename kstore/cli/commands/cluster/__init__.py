"""`kstore cluster`: the state of a cluster, the placement of its replicas, its brokers, and its ZooKeeper.

In dependency order: restored_settings, after_restore, after_snapshot, close_zookeeper, problems, status_reading,
status, moving, moving_options, broker_config, disk_use, backup, export_import, join, command.
"""
