"""Logs and stores for asyncio. The event loop never waits for the disk.

An append to the page cache takes some microseconds and runs in the event loop, and so do reads from the page cache. A
thread does flushes, reads from the disk, opening and closing. In dependency order: threads, waiting, iterator, cursor,
queue, table, log, store.
"""
