"""Kafka's protocol messages and their framing. In dependency order: api_keys, problem_kinds, schema, messages, headers,
framing, error_responses."""
