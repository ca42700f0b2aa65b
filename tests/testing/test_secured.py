"""Brokers and clusters with `secure=True`."""

import os

import pytest
from confluent_kafka import Producer
from kafka import KafkaProducer

import kstore
from kstore.testing import EphemeralBroker
from tests.judge.java import wait_until
from tests.testing.helpers import QUICK, send


@pytest.mark.kstore(secure=True)
def test_settings_stay_valid_after_a_restore_and_a_reset(brokers):
    config = brokers.client_config() | QUICK
    assert config["security.protocol"] == "SASL_SSL"
    snapshot = brokers.snapshot()
    for start_again in (lambda: brokers.restore(snapshot), lambda: (brokers.faults.stop_broker(1), brokers.reset())):
        start_again()
        with Producer(config) as producer:
            assert send(producer, "t", "v") is None
        brokers.assert_topic("t", ["v"])
    brokers.close()
    assert not os.path.exists(config["ssl.ca.location"])


@pytest.mark.kstore(secure=True)
@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        ({"sasl.password": "guess"}, "Authentication failed"),
        ({"ssl.ca.location": "probe"}, "certificate verify failed"),
    ],
)
def test_client_needs_the_password_and_the_authority(kstore_broker, wrong, message):
    errors = []
    producer = Producer(kstore_broker.client_config() | QUICK | wrong, error_cb=errors.append)
    wait_until(lambda: (producer.poll(0), message in str(errors))[1], timeout=60, what=message)


@pytest.mark.kstore(secure=True, config={"listeners": "SASL_SSL://localhost:0,PLAINTEXT://127.0.0.1:0"})
def test_settings_fit_a_client_with_the_ssl_module_of_python(kstore_broker):
    config = kstore_broker.client_config()
    producer = KafkaProducer(
        bootstrap_servers=config["bootstrap.servers"],
        security_protocol=config["security.protocol"],
        ssl_cafile=config["ssl.ca.location"],
        sasl_mechanism=config["sasl.mechanism"],
        sasl_plain_username=config["sasl.username"],
        sasl_plain_password=config["sasl.password"],
    )
    producer.send("t", b"v").get(60)
    producer.close()
    kstore_broker.assert_topic("t", ["v"])


@pytest.mark.parametrize(
    ("key", "value"), [("listeners", "PLAINTEXT://127.0.0.1:0"), ("sasl.enabled.mechanisms", "PLAIN")]
)
def test_keys_that_contradict_it_are_refused(key, value, process):
    with pytest.raises(kstore.ConfigError, match=f"^{key}.*with secure=True"):
        EphemeralBroker(secure=True, config={key: value}, process=process)
