"""One module or package for each command. A command imports no other one: what they share is in `kstore/cli`.

In dependency order: completion, acls, users, certs, topics, produce, consume, groups, transactions, quotas, remote,
cluster, log, forward.
"""
