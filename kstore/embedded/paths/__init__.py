"""The directory of a log, a store or a broker.

In dependency order: directories, home, memory_directory, directory_locks.
"""
