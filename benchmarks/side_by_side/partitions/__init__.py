"""Cells with many partitions that each get small batches: loads with random keys, and steps on a slow disk."""
