"""Plans, checks, starts and follows moves of replicas, for `topics reassign`, `cluster rebalance` and `drain`.

In dependency order: options, balance, placement, plan_file, log_dirs, stalls, waiting, cluster_state, plan, throttle,
disk_space, move_check, alter_replicas, removal.
"""
