"""A cluster is joined if its brokers use protocol 3.9 in plain text on the same listener."""

import pytest

from kstore.cluster.image import BrokerEndpoint, BrokerImage
from kstore.server.backends.zookeeper.peer_check import config_error, endpoint_error


def broker(*endpoints: tuple[str, str]) -> BrokerImage:
    return BrokerImage(2, tuple(BrokerEndpoint(name, "h", 9092, protocol) for name, protocol in endpoints))


def test_a_listener_of_the_same_name_and_protocol_is_needed() -> None:
    assert endpoint_error(broker(("PLAINTEXT", "PLAINTEXT")), "PLAINTEXT", "PLAINTEXT") is None
    # Listeners for clients may use TLS and SASL.
    assert endpoint_error(broker(("PLAINTEXT", "PLAINTEXT"), ("OUT", "SASL_SSL")), "PLAINTEXT", "PLAINTEXT") is None
    fault = endpoint_error(broker(("OUT", "SASL_SSL")), "PLAINTEXT", "PLAINTEXT")
    assert fault is not None
    assert "broker 2 has no listener PLAINTEXT for brokers, only OUT://h:9092" in fault
    fault = endpoint_error(broker(("INTERNAL", "SSL")), "INTERNAL", "SASL_SSL")
    assert fault is not None
    assert "broker 2 uses SSL on INTERNAL://h:9092" in fault


@pytest.mark.parametrize("version", ["3.8", "3.8-IV0", "2.8-IV1", "0.11.0"])
def test_an_older_protocol_is_refused(version: str) -> None:
    fault = config_error(2, {"inter.broker.protocol.version": version}, "PLAINTEXT")
    assert fault is not None
    assert f"broker 2 has inter.broker.protocol.version={version}" in fault


@pytest.mark.parametrize(
    "configs",
    [
        {},
        {"inter.broker.protocol.version": "3.9-IV0", "security.inter.broker.protocol": "PLAINTEXT"},
        {"inter.broker.protocol.version": "3.10", "inter.broker.listener.name": "plaintext"},
    ],
)
def test_protocol_3_9_or_later_is_accepted(configs: dict[str, str]) -> None:
    assert config_error(2, configs, "PLAINTEXT") is None


def test_another_inter_broker_listener_is_refused() -> None:
    fault = config_error(2, {"inter.broker.listener.name": "OTHER"}, "PLAINTEXT")
    assert "broker 2 uses the listener OTHER between brokers, this one PLAINTEXT" in str(fault)
    assert config_error(2, {"inter.broker.listener.name": "other"}, "PLAINTEXT", ["OTHER"]) is None
