"""Loads on three brokers, in which keys spread each request over many partitions."""
