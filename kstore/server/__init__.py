"""The broker: sockets, tasks, timers and request handlers.

`app` builds every layer and stops them in reverse order. A request goes from `network` through `dispatch` to its file
in `handlers`. Files and packages in dependency order: service_manager, descriptors, lazy_threads, time_slices,
topic_stats, config, authentication, requests, topics, access, interfaces, core_context, coordinators, groups,
transactions, log_dir_moves, controller, cluster, quotas, context, access_setup, alter_configs, network, responses,
dispatch, handlers, metrics, background_tasks, app, main.
"""
