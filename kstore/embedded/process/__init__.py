"""The library as a guest in a program's process: signals, forks, the exit, descriptors, logging and threads.

In dependency order: locks, wakeup, guard, closing, waiting_line, descriptors, late_logging, green_threads.
"""
