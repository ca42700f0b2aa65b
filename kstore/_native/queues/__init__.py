"""The work for each record of a queue. `kstore/embedded/queues` has the rest.

In dependency order: deliveries, journal, workers.
"""
