"""The keys with which a broker reaches its controllers. In dependency order: controllers, zookeeper_security."""
