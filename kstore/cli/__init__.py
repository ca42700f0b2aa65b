"""The command `kstore`: clients of a running broker, and tools that read log directories without one. In dependency
order: errors, held_signals, output, client_config, connection, completion, arguments, offsets, logs, log, records,
cluster_client, placement, elect, reassign, topics, zookeeper, broker_epochs, access, after_restore, quorum, cluster,
produce, consume, groups, transaction_requests, hanging, transactions, quotas, completion_command, main,
ephemeral_server, server."""
