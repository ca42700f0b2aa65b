"""`kstore cluster`: the state of a cluster, and its ZooKeeper.

In dependency order: after_restore, after_snapshot, problems, command.
"""
