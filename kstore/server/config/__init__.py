"""The broker's configuration: `server.properties`, its keys, and changes at run time.

Files in dependency order: broker_keys, config_keys, safe_defaults, properties_file, config_providers, config_check,
mistakes, endpoints, authorizer_config, oauth, listener_security, cluster, remote_store, server_config,
control_plane, describe_config, broker_loggers, stored_passwords, usable_values, dynamic_config, environment.
"""
