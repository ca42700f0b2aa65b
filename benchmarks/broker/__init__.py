"""Whole brokers while they are idle, short of memory, or under a KRaft controller."""
