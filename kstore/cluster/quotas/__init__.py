"""Quotas of clients, as they are stored. Files in dependency order: entity, keys, records."""
