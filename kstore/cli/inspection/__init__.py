"""Reads the state and the records of a running cluster, for the commands and the console. It changes nothing.

It needs no librdkafka. A figure that a broker does not send is None, and the others stay.

In dependency order: quorum, configs, retention, safety, topics, archives, problems, health, offsets, disks,
groups, transactions, moves, records, group_times, history, monitor, completers.
"""
