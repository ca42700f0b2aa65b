"""Named loads that have been weak spots, each with the CPU ratio and the wait that it is meant to keep.

The requests have the older versions that monitors and common clients send.

load       a load and its goals
repeated   loads that are repeated on shared brokers: monitors, wide requests, storms
restarts   loads that stop a broker: a crash, a start, the move of a coordinator
"""
