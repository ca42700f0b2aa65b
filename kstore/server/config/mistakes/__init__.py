"""Settings that are valid, but cannot do what was meant. They are read as Kafka reads them, and get a warning.

Files in dependency order: values, super_users.
"""
