"""`make bench-growth`: each operation at a usual size and at ten times that size, on each back end.

verdict    the cost of an operation, and the limits for its growth
meter      CPU time of processes, and the silence of an event loop
site       the brokers of one run
requests   the requests that several scenarios send
topics     scenarios: partitions, topics
logs       scenarios: producers, segments, aborted transactions
clients    scenarios: groups, members, ACLs, connections
library    scenarios of the library
calls      scenarios of the library: each public call, with many segments or failed jobs
check      runs the scenarios at both sizes
churn      memory while clients come and go
"""
