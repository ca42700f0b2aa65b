"""The quotas of clients that are in force, and their registry. `_native/requests/quotas.pyx` counts the bytes.

Files in dependency order: client_quotas, registry.
"""
