"""Authorization of requests, and the stores of ACLs and users.

Files in dependency order: actions, stores, authorizer, metadata_stores, znode_mirror, zookeeper_stores.
"""
