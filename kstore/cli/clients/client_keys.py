"""The keys of librdkafka that kstore's own client understands too."""

ADDRESS_KEYS = ("metadata.broker.list", "bootstrap.servers")
SECURITY_KEYS = ("security.protocol", "sasl.", "ssl.", "https.", "enable.sasl.", "enable.ssl.")


def unsupported_text(keys: list[str]) -> str:
    return f"kstore's own client does not support {', '.join(keys)}; librdkafka only sends and reads records"
