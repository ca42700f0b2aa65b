"""Breaks the rules of replication one at a time, to check that the simulator or a named test finds each."""
