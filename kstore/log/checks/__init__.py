"""Finds damage in a segment. `kstore log verify`, the broker's scrub and the cleaner share these checks.

In dependency order: entries, epochs, aborts, direct_file, scan. `_native/checks` has the work per batch.
"""
