"""Logins with OAuth tokens. Only `signing_keys` and `tokens` need PyJWT, which is in the extra `oauth`.

In dependency order: mechanism, settings, signing_keys, tokens.
"""
