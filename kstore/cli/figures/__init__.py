"""The figures of a running cluster, for the terminal and for the console. They need no librdkafka.

A figure that a broker does not send is None, and the others stay. In dependency order: pool, quorum, health, survey,
offsets, disks, topics, groups, transactions, moves, records, changes, monitor.
"""
