"""`kstore topics`: topics, their leaders and their replicas.

In dependency order: min_isr, balance, placement, elect, alter_configs, throttle, plan_file, log_dirs, waiting,
reassign, reassign_options, command.
"""
