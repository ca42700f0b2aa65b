"""The places of a broker's metadata. Each package implements `metadata/backend.py`, and `choice` picks one.

In dependency order: standalone, in_cluster, zookeeper, kraft, choice.
"""
