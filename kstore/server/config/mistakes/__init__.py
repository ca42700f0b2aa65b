"""Settings that are valid, but cannot do what was meant. They get a warning, or an error if records or a
protection depend on them.

Files in dependency order: values, protections, super_users.
"""
