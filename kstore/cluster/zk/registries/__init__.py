"""ACLs, users and quotas in ZooKeeper. Every broker may change them.

In dependency order: notified_update, acl_znodes, user_znodes, quota_znodes.
"""
