"""The share coordinator, which stores the record states of share groups in `__share_group_state` (KIP-932).

In dependency order: state, records, shard.
"""
