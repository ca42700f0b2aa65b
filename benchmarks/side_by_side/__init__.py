"""Kafka and kstore side by side on this machine: `make bench-kafka`. See README.md here for the rules.

Files, each importing only from those above it: statistics, machine, brokers, load, cells, wire, crowd, cluster, idle,
sendfile, small_batches, workloads, growth, report, prober, cluster_cells, streams, __main__.
"""
