"""The options of a connection to ZooKeeper, and the reasons why it fails.

In dependency order: tls_context, connection_diagnosis, members, client.
"""
