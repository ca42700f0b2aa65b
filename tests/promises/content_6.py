"""The log in the directories of format 6, for its writer and the tests. The cluster has the topic of format 5."""

# A queue has rejected the first job and accepted the others. Then a power cut has removed the unflushed records.
# In `killed` nothing has happened since. In `closed` a program has recovered the log, without opening the queue.
JOBS = "jobs"
FLUSHED = ["rejected", "accepted"]
UNFLUSHED = ["lost", "lost too"]
