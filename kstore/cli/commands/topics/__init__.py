"""`kstore topics`: topics, their leaders and their replicas.

In dependency order: balance, placement, elect, plan_file, log_dirs, stalls, waiting, cluster_state, plan, throttle,
disk_space, move_check, alter_replicas, reassign, reassign_options, tiering, command.
"""
