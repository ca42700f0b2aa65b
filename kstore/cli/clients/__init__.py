"""The two ways to a cluster: kstore's own client (`pool`) for administration, and librdkafka, which moves records.

In dependency order: broker_connection, diagnosis, refusals, options, oauth, librdkafka_file, client_config, partition,
pool, cluster_client, group_protocols, survey, librdkafka, offsets, last_records, reader, zookeeper, offline,
completers.
"""
