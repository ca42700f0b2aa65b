"""The CPU time of small requests with an authorizer, as a multiple of that without one. Only kstore is measured."""

import struct
from contextlib import ExitStack
from statistics import median

from benchmarks.side_by_side.brokers import Broker, framed, produce_error_position, produce_frame, running, short_string
from benchmarks.side_by_side.cells import Figure
from benchmarks.side_by_side.growth import RECORD, WARM_UP_S, Growth, figure, multiples
from benchmarks.side_by_side.wire import Request, WireLoad, connect
from kstore.server.config.authorizer_config import STANDARD_AUTHORIZER
from tests.fix_broker import Client, batch
from tests.server.access.scene import acl, create_acls

ACLS = 1000
CONNECTIONS = 50
WRITTEN, READ, FORBIDDEN = "app.written", "app.read", "forbidden"
# The client is no super user. It may create the ACLs because the cluster resource has none.
AUTHORIZER = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}


def fetch_request() -> Request:
    """Fetch version 4 of the only record. Its response has a throttle time before the topics."""
    body = struct.pack(">iiiibi", -1, 0, 1, 1 << 20, 0, 1) + short_string(READ) + struct.pack(">iiqi", 1, 0, 0, 1 << 20)
    return Request(framed(1, 4, body), 4 + produce_error_position(READ))


def prepare(broker: Broker, *, has_acls: bool) -> None:
    with Client(broker.port) as client:
        for name in (WRITTEN, READ, FORBIDDEN):
            client.create_topic(name)
        client.produce(READ, batch(RECORD))
        if has_acls:
            own = [acl("ANONYMOUS", "Write Topic app..."), acl("ANONYMOUS", f"Read Topic {READ}")]
            names = (WRITTEN, READ, FORBIDDEN, "app...", "other-{}", "other-{}...")
            others = [acl(f"user-{n}", f"All Topic {names[n % len(names)].format(n)}") for n in range(ACLS - len(own))]
            assert not any(create_acls(client, own + others))
        assert bool(client.produce(FORBIDDEN, batch(RECORD)).error_code) == has_acls


def measure(bench: Growth) -> list[Figure]:
    with (
        running("kstore", bench.workplace / "open") as without,
        running("kstore", bench.workplace / "closed", AUTHORIZER) as with_acls,
    ):
        prepare(without, has_acls=False)
        prepare(with_acls, has_acls=True)
        produce = Request(produce_frame(WRITTEN, 0, RECORD), produce_error_position(WRITTEN))
        brokers = {"without": without, "with": with_acls}
        return [compare(bench, brokers, "produce", produce), compare(bench, brokers, "fetch", fetch_request())]


def compare(bench: Growth, brokers: dict[str, Broker], api: str, request: Request) -> Figure:
    costs: dict[str, list[float]] = {side: [] for side in brokers}
    with ExitStack() as stack:
        loads = {}
        for side, broker in brokers.items():
            connections = [(each, request) for each in connect(broker.port, CONNECTIONS)]
            loads[side] = stack.enter_context(WireLoad(broker, bench.workplace / f"{side}.plan", connections))
            loads[side].run(WARM_UP_S)
        for pair in range(bench.scale.pairs):
            for side in reversed(loads) if pair % 2 else loads:
                costs[side].append(loads[side].run(bench.scale.seconds).cpu_us_per_record)
    notes = "us per request: " + ", ".join(f"{side} {median(values):.1f}" for side, values in costs.items())
    bench.say(f"acl-{api}: {notes}")
    title, ratios = f"CPU per {api} of 100 B with {ACLS:,} ACLs", multiples(costs["with"], costs["without"])
    return figure(f"acl-{api}", title, "times no authorizer", {"kstore": ratios}, 1.2, 1.05, notes)
