"""The quotas of clients that are in force, and their stores. `_native/requests/quotas.pyx` counts the bytes.

Files in dependency order: client_quotas, store, metadata_store, zookeeper_store, loading.
"""
