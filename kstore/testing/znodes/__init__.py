"""ZooKeeper in memory, for clusters in one process; in dependency order: tree, kazoo_calls, memory_client."""
