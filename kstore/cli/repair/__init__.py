"""Changes the locked directories of a stopped broker, for `kstore log repair` and `kstore cluster after-snapshot`.

A repair is for damage that no replica can heal, and needs no cluster. `restored_broker` asks the broker's cluster.

In dependency order: stored, lost_markers, plan, rewrite, lost_files, restored_broker.
"""
