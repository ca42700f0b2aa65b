"""Coordinators of groups, share states and transactions, in dependency order: timers, writes, writes_core,
patterns, group, share_state, transaction, last_records.

A coordinator decides and does no I/O. From a request, the time and its state it derives the records to write, the
responses to send and the next deadline. `kstore/server/coordinators` writes the records and reports the result.
"""
