"""The command `kstore`: clients of a running broker, and tools that read log directories without one. In dependency
order: errors, output, client_config, connection, completion, arguments, logs, log, offsets, records, cluster_client,
placement, elect, reassign, topics, zookeeper, broker_epochs, access, cluster, produce, consume, groups, transactions,
completion_command, main, ephemeral_server, server."""
