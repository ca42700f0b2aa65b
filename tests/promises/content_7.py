"""The logs in the directories of format 7, for their writer and the tests. The cluster has the topic of format 5."""

# Each record was flushed by itself, so in `killed` the segments end with zeros. SINGLE and SHARED are logs of the
# library, and BROKER is the directory of a standalone broker whose topic has `preallocate=true`.
SINGLE, SHARED, BROKER = "single", "shared", "broker"
TOPIC = "readings"
READINGS = [b"reading %d" % number for number in range(20)]

# A cursor has read and committed all records of this log. Then a power cut has removed the unflushed ones.
# In `killed` nothing has happened since. In `closed` a program has recovered the log, without opening the cursor.
FORWARDED = "forwarded"
CURSOR = "uplink"
FLUSHED = [b"sent", b"sent too"]
UNFLUSHED = [b"lost", b"lost too"]
