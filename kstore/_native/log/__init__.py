"""The data path of one partition's log.

In dependency order: producer_batches, recent_records, leader_append.
"""
