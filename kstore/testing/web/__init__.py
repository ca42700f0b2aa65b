"""HTTP on loopback for the programs under test. In dependency order: request_body, json_server, token_issuer."""
