"""Commands of the container image: its health check, and the forms of Kafka's scripts that compose files call.

In dependency order: health, topics_script, kafka_scripts.
"""
