"""Authorization of requests, and the interface of the registries of ACLs and users.

Files in dependency order: actions, registries, authorizer, grants.
"""
