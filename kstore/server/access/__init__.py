"""Authorization of requests, and the interface of the stores of ACLs and users.

Files in dependency order: actions, stores, authorizer.
"""
