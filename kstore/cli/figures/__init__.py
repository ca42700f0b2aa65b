"""The figures of a running cluster, for the terminal and the console.

They need no librdkafka. A figure that a broker does not send is None, and the others stay.

In dependency order: quorum, configs, retention, topics, archives, problems, health, offsets, disks, groups,
transactions, moves, records, history, monitor.
"""
