"""The classic group protocol, in which one member assigns the partitions.

In dependency order: subscription, member, records, group, rebalance, joining, membership.
"""
