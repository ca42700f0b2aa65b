"""The delivery states of the records of a queue. `kstore/embedded/queues` and `kstore/server/shares` build on them.

In dependency order: deliveries, change_file.
"""
