"""The controller of a cluster with ZooKeeper: its I/O. The decisions are in
kstore/cluster/controller/controller_decisions.py.

A broker fails, and other brokers become leaders:

1. `watches`: the registration below /brokers/ids is gone, and the watch starts an event in the `term`.
2. kstore/cluster/controller/controller_decisions.py decides on the new leaders and returns a plan.
3. `executor` writes the plan to ZooKeeper, and sends LeaderAndIsr and UpdateMetadata.
4. `channel` repeats each request until its broker responds, and `responses` handles what the brokers report.

Files in dependency order: channel, log_end_query, topic_durability, term, executor, responses, topic_change_set,
watches, controller_api, controller_election.
"""
