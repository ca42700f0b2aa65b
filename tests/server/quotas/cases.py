"""Requests for quotas, with their results on kstore. tests/interop/test_quotas.py shows that Kafka has the same."""

from tests.server.quotas.requests import entry

UNSUPPORTED_VERSION, INVALID_REQUEST = 35, 42
# Higher than any test needs, because Kafka's brokers are shared.
RATE = 1e12

STORED = {
    "user=ada": {"producer_byte_rate": RATE, "consumer_byte_rate": 2 * RATE},
    "user=ada client-id=app": {"request_percentage": 1e9 + 0.5},
    "user=ada client-id": {"controller_mutation_rate": 1e9},
    "user client-id=app": {"consumer_byte_rate": 2.0**63},
    "user": {"producer_byte_rate": RATE},
    "client-id=app": {"producer_byte_rate": RATE},
    "client-id=<default>": {"producer_byte_rate": RATE},
    "ip=127.0.0.1": {"connection_creation_rate": 2**31 - 1},
    "ip": {"connection_creation_rate": 1e9},
}

# (filter, strict) -> the entities of STORED that it selects, or the error code.
SELECTIONS = {
    ("", False): list(STORED),
    ("", True): [],
    ("user=ada", False): ["user=ada", "user=ada client-id=app", "user=ada client-id"],
    ("user=ada", True): ["user=ada"],
    ("user", False): ["user", "user client-id=app"],
    ("user=*", True): ["user=ada", "user"],
    ("user=* client-id=app", False): ["user=ada client-id=app", "user client-id=app"],
    ("user=ada client-id", True): ["user=ada client-id"],
    ("client-id=*", True): ["client-id=app", "client-id=<default>"],
    ("client-id", True): [],
    ("user=bob", False): [],
    ("user=", False): [],
    ("ip=*", False): ["ip=127.0.0.1", "ip"],
    ("ip", True): ["ip"],
    ("planet=mars", False): UNSUPPORTED_VERSION,
    ("=ada", False): INVALID_REQUEST,
    ("user=ada user=bob", False): INVALID_REQUEST,
    ("ip=* user=*", False): INVALID_REQUEST,
}

TWICE = entry("user=ada", producer_byte_rate=5)
TWICE["ops"] *= 2

# Each is refused with INVALID_REQUEST, and changes nothing.
INVALID = [
    entry("", producer_byte_rate=1),
    entry("planet=mars", producer_byte_rate=1),
    entry("user=", producer_byte_rate=1),
    entry("user=ada client-id=", producer_byte_rate=1),
    entry("user=ada ip=127.0.0.1", connection_creation_rate=1),
    entry("ip=1:x", connection_creation_rate=1),
    entry("ip=127.0.0.1", producer_byte_rate=1),
    entry("ip=127.0.0.1", connection_creation_rate=2**31),
    entry("ip=127.0.0.1", connection_creation_rate=1.5),
    entry("user=ada", connection_creation_rate=1),
    entry("user=ada", speed=1),
    entry("user=ada", producer_byte_rate=0),
    entry("user=ada", producer_byte_rate=-1),
    entry("user=ada", producer_byte_rate=1.5),
    entry("user=ada", producer_byte_rate=1e19),
    entry("user=ada", producer_byte_rate=float("inf")),
    entry("user=ada", request_percentage=0),
    entry("user=ada", consumer_byte_rate=None, producer_byte_rate=5, request_percentage=-1),
    TWICE,
]

# Each succeeds, and changes nothing.
WITHOUT_CHANGE = [
    entry("user=ada"),
    entry("user=ada", producer_byte_rate=RATE),
    entry("user=ada", speed=None, request_percentage=None),
    entry("user=bob", producer_byte_rate=None),
    entry("ip=localhost", connection_creation_rate=None),
]
