"""One module or package for each command that talks to a cluster.

In dependency order: completers, completion, access, topics, offline, produce, share_groups, consume, groups,
transactions, quotas, remote, exports, cluster.
"""
