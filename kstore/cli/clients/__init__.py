"""The two ways to a cluster: kstore's own sockets (`pool`), and librdkafka, which also has Kerberos and OAuth.

In dependency order: broker_connection, diagnosis, refusals, librdkafka_file, client_config, options, partition, pool,
cluster_client, group_protocols, survey, librdkafka, offsets, last_records, reader, zookeeper, offline, completers.
"""
