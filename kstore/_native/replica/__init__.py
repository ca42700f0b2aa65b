"""The work of replication for each batch and each fetch: the high watermark, and the state of followers.

A type whose name ends with Core owns the state that this work needs. Its subclass in `kstore/replica` has the rare
steps, such as changes of the role or the ISR, truncation and errors.

In dependency order: offset_effects, leader, partition, prefetch, fetcher.
"""
