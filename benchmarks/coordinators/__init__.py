"""Consumer groups, share groups and transactions."""
