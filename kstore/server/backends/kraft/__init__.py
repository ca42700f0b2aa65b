"""This broker under Apache Kafka's KRaft controllers (KIP-500, KIP-631). It follows their metadata log as an observer,
and has no vote.

Files in dependency order: features, security, quorum, observer, lifecycle, directories, registries, rebooted_logs,
replicas, losses, envelope, member, topics, backend, forwarding, forward_configs, forward_topics.
"""
