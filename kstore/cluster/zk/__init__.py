"""ZooKeeper, which stores the cluster's metadata. In dependency order: security, tls_context, znodes,
connection_diagnosis, client_options, pipeline, session, open_znodes, fencing, store, configs, admin_znodes,
notified_update, acl_znodes, user_znodes, quota_znodes, request_errors, restore, turns."""
