"""The work for each record of a queue. `kstore/embedded/queues` and `kstore/server/shares` have the rest.

In dependency order: deliveries, change_file, workers, share_window.
"""
