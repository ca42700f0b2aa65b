"""Named loads that have been weak spots, each with the CPU ratio and the wait that it is meant to keep.

The requests have the older versions that monitors and common clients send.

load             a load and its goals
kafka_exporter   the requests of one scrape of that program
repeated         loads that are repeated on shared brokers: monitors, wide requests, storms
new_partitions   two of them again, during the background work for thousands of new partitions
restarts         loads that stop a broker: a crash, a start, the move of a coordinator
"""
