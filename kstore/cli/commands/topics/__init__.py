"""`kstore topics`: topics, their leaders and their replicas.

In dependency order: elect, reassign, reassign_options, tiering, command.
"""
