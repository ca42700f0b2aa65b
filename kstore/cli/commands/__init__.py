"""One module or package for each command that talks to a cluster.

In dependency order: completion, acls, users, certs, topics, produce, consume, groups, transactions, quotas, remote,
cluster.
"""
