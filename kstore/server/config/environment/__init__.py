"""`--from-environment`: the configuration from the variables and paths of Kafka's container images.

Files in dependency order: variables, secrets, volume, loading.
"""
