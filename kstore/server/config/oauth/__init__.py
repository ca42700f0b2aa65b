"""The keys of OAUTHBEARER. In dependency order: classes, token_rules."""
