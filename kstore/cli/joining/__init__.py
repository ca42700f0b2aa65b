"""`kstore cluster join`: makes a stopped standalone broker the first broker of a cluster with ZooKeeper.

In dependency order: obstacles, directories, new_file, access, steps.
"""
