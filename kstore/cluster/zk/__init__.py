"""ZooKeeper, which stores the cluster's metadata. In dependency order: security, znodes, log_dir_events,
connection_diagnosis, session, fencing, store, configs, admin_znodes, notified_update, acl_znodes, user_znodes,
request_errors."""
