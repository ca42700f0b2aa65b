"""`kstore quotas`. tests/docs/test_cli.py runs the examples of the manual."""

import pytest

from kstore.cli.commands.quotas import parse_rate, value_text
from tests.chaos.cluster import eventually
from tests.cli.run import Kstore
from tests.cli.test_completion import completions
from tests.fix_broker import StartBroker
from tests.server.quotas.requests import set_quota


def test_quotas_are_set_listed_and_deleted(kstore: Kstore, bootstrap: str, topic: str) -> None:
    def wait_for(**wanted: int) -> None:
        rows = [{"entity": {"user": topic, "client-id": None}, "key": key, "value": wanted[key]} for key in wanted]
        listing = ("quotas", "list", "--user", topic, "--json", "-b", bootstrap)
        eventually(lambda: kstore(*listing).rows, wanted=lambda found: found == rows)

    entity = ("--user", topic, "--default-client-id", "-b", bootstrap)
    assert kstore("quotas", "set", *entity, "--producer-byte-rate", "1MB", "--consumer-byte-rate", "2MiB").status == 0
    wait_for(consumer_byte_rate=2 << 20, producer_byte_rate=1_000_000)
    assert kstore("quotas", "delete", "--user", topic, "-b", bootstrap).err.startswith(f"kstore: user {topic} has no")
    assert kstore("quotas", "delete", *entity, "--key", "consumer_byte_rate").status == 0
    wait_for(producer_byte_rate=1_000_000)
    assert "has no consumer_byte_rate" in kstore("quotas", "delete", *entity, "--key", "consumer_byte_rate").err
    assert kstore("quotas", "delete", *entity).status == 0
    wait_for()


def test_quotas_without_effect_are_listed_and_deleted(kstore: Kstore, start_broker: StartBroker) -> None:
    broker = start_broker()
    connection = ("-b", f"127.0.0.1:{broker.port}")
    set_quota(broker.connect(), "ip", connection_creation_rate=10)
    assert kstore("quotas", "list", *connection).out.split()[3:] == ["default", "ip", "connection_creation_rate", "10"]
    assert kstore("quotas", "delete", "--default-ip", *connection).status == 0
    assert kstore("quotas", "list", "--json", *connection).rows == []


@pytest.mark.parametrize(
    ("text", "rate", "shown"),
    [
        ("1", 1, "1 B/s"),
        ("1500", 1500, "1500 B/s"),
        ("500KB", 500_000, "500 kB/s"),
        ("1.1MB", 1_100_000, "1100 kB/s"),
        ("16MB", 16_000_000, "16 MB/s"),
        ("128kB", 128_000, "128 kB/s"),
        ("2 MiB/s", 2 << 20, "2 MiB/s"),
        ("1GiB", 1 << 30, "1 GiB/s"),
    ],
)
def test_sizes_have_units(text: str, rate: int, shown: str) -> None:
    assert parse_rate(text) == parse_rate(shown) == rate
    assert value_text("producer_byte_rate", float(rate)) == shown


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("set --user a --producer-byte-rate 1Mb", "--producer-byte-rate: '1Mb' is not a size"),
        ("set --user a --consumer-byte-rate=-1", "'-1' is not a size"),
        ("set --user a --consumer-byte-rate 0", "'0' is less than 1 byte"),
        ("set --user a --consumer-byte-rate 9999999999GB", "'9999999999GB' is more than"),
        ("set --user a", "give --producer-byte-rate"),
        ("set --producer-byte-rate 1", "give --user"),
        ("set --user= --producer-byte-rate 1", "the name of the user is empty"),
        ("set --user a --default-user --producer-byte-rate 1", "not allowed with argument --user"),
        ("delete", "give --user"),
        ("delete --user a --key speed", "invalid choice: 'speed'"),
        ("list --user a --default-ip", "an entity with an ip has no user"),
    ],
)
def test_wrong_command_line_is_refused_before_a_connection(kstore: Kstore, arguments: str, message: str) -> None:
    ran = kstore("quotas", *arguments.split())
    assert ran.status == 2
    assert message in ran.err


def test_names_with_a_quota_are_completed(start_broker: StartBroker) -> None:
    broker = start_broker()
    for entity in ("user=ada client-id=app", "user=bob", "user"):
        set_quota(broker.connect(), entity, producer_byte_rate=1)
    assert completions(f"kstore quotas delete -b 127.0.0.1:{broker.port} --user ") == ["ada", "bob"]
