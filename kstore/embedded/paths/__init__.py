"""The directory of a log, a store or a broker.

In dependency order: cached_file, directories, home, memory_directory.
"""
