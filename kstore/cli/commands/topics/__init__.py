"""`kstore topics`: topics, their leaders and their replicas.

In dependency order: placement, elect, throttle, plan_file, log_dirs, reassign, reassign_options, command.
"""
