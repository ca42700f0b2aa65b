"""TLS handshakes and SASL logins of clients. A broker with only PLAINTEXT listeners does not import this package.

Files in dependency order: key_download, provider_keys, listener_tokens, listener_tls, secured_listener,
secured_listeners, places, handshakes, login_gate, session_core, session, authenticator.
"""
