"""Commands for security. Files in dependency order: acls, offline_users, users, certs, close_zookeeper."""
