"""The content of the directories of format 10, for their writer and the tests."""

# A broker with `--durable` has acknowledged all of this, and was killed. In `killed` the segments are complete. In
# `power-cut` the values of JOURNALED and the commit of JOURNALED_OFFSET are only in the journal.
TOPIC, PARTITIONS = "payments", 2
SYNCED = [b"payment 0"]
JOURNALED = [b"payment %d" % number for number in range(1, 5)]
GROUP, SYNCED_OFFSET, JOURNALED_OFFSET = "billing", 1, 4
