"""Certificates, passwords and logins, without sockets.

Files in dependency order: scram_credential, certificate, jks, key_stores, expiry, libssl, cipher_suites, tls,
java_regex, principal_mapping, jaas, sasl, oauth, client_security, password_encoder, authority, names.
"""
