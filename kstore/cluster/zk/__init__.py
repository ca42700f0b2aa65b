"""ZooKeeper, which stores the cluster's metadata. In dependency order: security, znodes, connection, pipeline,
session, open_znodes, fencing, store, configs, admin_znodes, stores, request_errors, restore, turns, stalled."""
