"""Events of a web shop as JSON, for benchmarks whose records should compress as real ones do."""

import json
import random

AVERAGE_BYTES = 500
TYPES = ["order.created", "order.paid", "order.shipped"]
CLIENTS = ["shop-web/4.12 (Linux x86_64)", "shop-app/9.3 (Android 14)", "shop-app/9.1 (iOS 17.4)"]


def json_events(total_bytes: int) -> list[bytes]:
    """Returns lines of about 500 B that add up to about `total_bytes`. Each call returns the same ones."""
    dice = random.Random(1)
    return [json.dumps(_event(dice)).encode() + b"\n" for _ in range(total_bytes // AVERAGE_BYTES)]


def _event(dice: random.Random) -> dict[str, object]:
    return {
        "id": f"{dice.getrandbits(128):032x}",
        "time": f"2026-03-01T12:{dice.randrange(60):02}:{dice.random() * 60:06.3f}Z",
        "type": dice.choice(TYPES),
        "user": {"id": (user := dice.randrange(10**6)), "email": f"user{user}@example.com"},
        "client": dice.choice(CLIENTS),
        "items": [_item(dice) for _ in range(dice.randint(1, 7))],
    }


def _item(dice: random.Random) -> dict[str, object]:
    return {
        "sku": f"SKU-{dice.randrange(5000):05}",
        "quantity": dice.randint(1, 4),
        "price": dice.randrange(20000) / 100,
        "currency": "EUR",
    }
