"""Kafka and kstore side by side on this machine: `make bench NAME=kafka`. README.md describes the method.

machine     CPU time, memory and stolen time, from the kernel
brokers     one broker of each kind, as its users run it
cluster     three of them
load        the client load.c, and the figures of one run
wire        the client wire.c, which sends prepared requests
prober      a producer that waits for the next acknowledgement after a failover
bare        the least that TLS and a catch-up can cost
sendfile    the least that a fetch can cost
setup       the versions, the directory and the length of a comparison
start, tls, workloads, streams, partitions, catch_up
            the loads. Each has `NAMES`, and `measure` for some of these names
suite       runs the loads by name
"""
