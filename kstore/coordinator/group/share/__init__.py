"""Share groups (KIP-932), whose members read the same partitions and acknowledge single records.

The group coordinator has only the members and their assignments, as for the consumer protocol. The leader of a
partition hands out the records (`server/shares`), and the share coordinator stores their states (`share_state`).

In dependency order: records, group, assignor, heartbeat.
"""
