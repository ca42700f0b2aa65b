"""Transactions and offset commits in a cluster with TLS, logins and ACLs: `make bench NAME=secured`."""
