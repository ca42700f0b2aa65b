"""Groups of both protocols.

In dependency order: group_configs, group_metadata, group_runner, known_heartbeats, group_coordinator.
"""
