"""The classic group protocol, in which one member assigns the partitions.

In dependency order: subscription, member, records, members, group, rebalance, joining, membership.
"""
