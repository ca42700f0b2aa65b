"""HTTP on loopback for the programs under test. In dependency order: listener, json_server, token_issuer."""
