"""`kstore topics`: topics, their leaders and their replicas.

In dependency order: placement, elect, throttle, reassign, command.
"""
