"""`kstore console`: a web page for a running cluster, served by a client in a process of its own.

The page is in `static`, and needs no build. In dependency order: guard, arguments, views, query, last_matches,
browsing, writes, app, server, command.
"""
