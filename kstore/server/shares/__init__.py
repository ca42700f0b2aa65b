"""Share groups (KIP-932) in their three roles, each of which may be on another broker.

- The share coordinator stores record states: `state_runner`. The other roles reach it through `state_client`.
- The leader of a partition hands out records and takes acknowledgements: from `loading` to `silent_members`.
- The group coordinator creates, resets and deletes the states of its groups: `group_states`, `lags`.

In dependency order: counters, state_runner, state_client, fresh_configs, archived, loading, trimming, share_window,
state_writes, letter_batches, dead_letters, share_partition, sessions, silent_members, group_states, lags, shares.
"""
