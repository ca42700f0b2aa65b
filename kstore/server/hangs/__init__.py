"""A disk that hangs, in a broker of a cluster. `replica/stalls.py` has the decisions.

Files in dependency order: probe, watchdog_thread, loop_duties, watchdog.
"""
