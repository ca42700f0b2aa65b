"""The two ways to a cluster: kstore's own client (`pool`) for administration, and librdkafka, which moves records.

In dependency order: oauth, broker_connection, diagnosis, refusals, client_keys, librdkafka_file, client_config,
options, partition, pool, cluster_client, group_protocols, survey, librdkafka, offsets, last_records, reader, zookeeper,
offline.
"""
