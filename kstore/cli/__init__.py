"""The command `kstore`: clients of a running broker, and tools that read log directories without one.

In dependency order: errors, held_signals, output, progress, units, habits, broker_connection, diagnosis, client_config,
connection, completion, arguments, offsets, last_records, logs, log, records, printers, reader, cluster_client, figures,
placement, elect, throttle, reassign, topics, zookeeper, access, after_restore, cluster, produce,
consume, groups, transaction_requests, hanging, transactions, quotas, console, completion_command, main,
ephemeral_server, server.
"""
