"""The figures of a running cluster, and the few changes that go with them, for the terminal and the console.

They need no librdkafka. A figure that a broker does not send is None, and the others stay.

In dependency order: pool, quorum, health, survey, offsets, disks, topics, groups, transactions, moves, records,
changes, history, monitor.
"""
