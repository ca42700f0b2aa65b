"""The broker: sockets, tasks, timers and request handlers.

`app` builds every layer and stops them in reverse order. A request goes from `network` through `dispatch` to its file
in `handlers`. Files and packages in dependency order: service_manager, descriptors, lazy_threads, task_set,
time_slices, traffic, topic_stats, apis, config, durations, connections, authentication, waiting, access, quotas,
metadata, other_brokers, context_fields, core_context, expiring_certificates, filling_disks, retention_notice,
java_hash, replication, remote, coordinators, groups, transactions, shares, log_dir_moves, backup_process, context,
alter_configs, network, responses, dispatch_core, dispatch, refused_writes, handlers, backends, hangs, healing, metrics,
background_tasks, first_topics, annotations, preloading, app, check, main.
"""
