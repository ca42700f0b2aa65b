"""Keys outside TLS and SASL that ask for a protection which this broker would not give."""

from collections.abc import Iterator, Mapping

from kstore.server.config.config_keys import STORE_PREFIX, base_name, has_store, is_default

NO_AUTHORIZER = "without authorizer.class.name every client may do everything; set that key, or leave this one out"
NO_ENCODER = "only a broker with zookeeper.connect encrypts the passwords that it stores; leave this key out"
UNENFORCED_LIMITS = ("max.connection.creation.rate",)


def missing_protections(given: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yields the key and the description of each error. `given` are the keys of the file and the arguments."""
    if not given.get("authorizer.class.name"):
        if users := given.get("super.users"):
            yield "super.users", f"{users!r} has no effect: {NO_AUTHORIZER}"
        if given.get("allow.everyone.if.no.acl.found", "").lower() == "false":
            yield "allow.everyone.if.no.acl.found", f"false has no effect: {NO_AUTHORIZER}"
    if given.get("password.encoder.secret") and not given.get("zookeeper.connect"):
        yield "password.encoder.secret", f"has no effect: {NO_ENCODER}"
    for name, text in given.items():
        if base_name(name) in UNENFORCED_LIMITS and not is_default(name, text):
            yield name, f"kstore does not enforce the limit {text}; leave this key out"
        if _asks_for_encryption(name, text) and has_store(given):
            yield name, "kstore does not encrypt archives; turn on the store's own encryption, and leave this key out"


def _asks_for_encryption(name: str, text: str) -> bool:
    is_of_encryption = name.startswith(STORE_PREFIX) and not {"encryption", "sse", "kms"}.isdisjoint(name.split("."))
    return is_of_encryption and text.lower() not in ("", "false")
