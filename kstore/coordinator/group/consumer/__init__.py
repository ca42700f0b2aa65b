"""The consumer group protocol (KIP-848), in which the coordinator assigns the partitions.

Three kinds of epochs drive a group. The group epoch rises when members, subscriptions or topics change. The target
assignment is computed for one group epoch. Each member then moves to its target by itself, and takes that epoch when it
has given up the partitions that it must not keep.

In dependency order: member, records, group, assignors, reconciliation, changes, subscriptions, conversion, membership,
heartbeat, classic_members, offset_checks, describing.
"""
