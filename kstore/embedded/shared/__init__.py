"""A log that several processes of one machine append to, without a daemon.

Each process is an *appender*: it writes batches at the end of the last `.log` file under a lock, and writes no index or
checkpoint. So the directory always looks as after a kill, which recovery and read-only readers understand. From time to
time one process is the *maintainer*: it loads the log with the usual engine, does the background work, and drops it
again.

Locks are taken in the order turn, maintainer, appender.

In dependency order: member_options, membership, appender_core, maintainer, appender, host, source, log.
"""
