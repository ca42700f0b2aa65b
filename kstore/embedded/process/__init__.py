"""The library as a guest in a program's process: signals, forks, the exit, descriptors, logging and threads.

In dependency order: locks, wakeup, green_threads, exiting, exit_status, threads, guard, closing, waiting_line,
descriptors, late_logging, long_wait, work_ahead.
"""
