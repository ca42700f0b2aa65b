"""Certificates, passwords and logins, without sockets. Files, in dependency order: scram_credential, authority."""
