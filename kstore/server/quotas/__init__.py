"""The quotas of clients that are in force, and their store. `_native/requests/quotas.pyx` counts the bytes.

Files in dependency order: client_quotas, store.
"""
