"""Compares the records of a topic with the expected ones.

In dependency order: matchers, pairing, difference.
"""
