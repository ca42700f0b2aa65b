"""The quotas of clients that are in force, and their registry. `client_quotas_core.pyx` counts the bytes.

Files in dependency order: client_quotas_core, client_quotas, registry.
"""
