"""Reads the archives of tiered storage without a broker. It is imported only for the address of a store.

In dependency order: downloads, current_manifest, scanning, log, source, store, walking.
"""
