"""The keys with which a broker reaches its controllers.

In dependency order: controllers, own_quorum, zookeeper_security.
"""
