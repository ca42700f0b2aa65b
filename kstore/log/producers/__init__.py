"""State of idempotent producers, and how it is restored, in dependency order: producer_snapshots,
producer_state, producer_replay."""
