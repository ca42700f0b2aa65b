"""The examples of docs/testing run as a user would run them: in a directory of their own."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.judge.java import free_port
from tests.testing.helpers import run_pytest

DOCS = Path(__file__).parents[2] / "docs"
GUIDE = "".join(page.read_text() for page in sorted((DOCS / "testing").glob("*.md")))
CONFTEST = re.search(r"(?s)# conftest\.py\n.*?(?=```)", GUIDE)[0]
AT_IMPORT = """
import os
from confluent_kafka import Producer

SERVERS = os.environ["KAFKA_BROKERS"]

def test_address_was_known_before_the_collection(kstore_broker):
    assert kstore_broker.bootstrap_servers == SERVERS
    assert Producer({"bootstrap.servers": SERVERS}).list_topics(timeout=60).brokers
"""
# The guide says that these work, but does not show them. They run after its examples, with its imports and fixtures.
NOT_SHOWN = """
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from kstore import MessageTooLargeError

def test_options_apply_to_all_tests(kstore_broker):
    with pytest.raises(MessageTooLargeError):
        kstore_broker.fill("words", ["a" * 200_000])
    assert kstore_broker.brokers == {1: f"{kstore_broker.host}:{kstore_broker.port}"}

def test_expired_token_is_refused(new_kstore_broker, kstore_issuer):
    broker = new_kstore_broker(config=kstore_issuer.broker_config())
    config = {"bootstrap.servers": broker.bootstrap_servers, **kstore_issuer.client_config("alice")}
    expired, errors = kstore_issuer.token("alice", lifetime_s=-60), []
    own_token = {"sasl.oauthbearer.method": "default", "oauth_cb": lambda _: (expired, 4e9)}
    refused = Producer(config | own_token, error_cb=errors.append)
    while "invalid_token" not in str(errors):
        refused.poll(0.1)

def test_registry_in_memory(kstore_broker):
    registry = SchemaRegistryClient.new_client({"url": "mock://"})
    context = SerializationContext("orders", MessageField.VALUE)
    kstore_broker.fill("orders", [AvroSerializer(registry, '"string"')("tea", context)])
    [record] = kstore_broker.read("orders")
    assert AvroDeserializer(registry)(record.value, context) == "tea"
"""


def blocks(language):
    return "\n\n".join(re.findall(rf"(?ms)^```{language}\n(.*?)^```$", GUIDE))


@pytest.mark.extended
def test_python_examples_pass(tmp_path):
    source = blocks("python").replace("19092", str(free_port())).replace(CONFTEST, "") + NOT_SHOWN
    output = run_pytest(tmp_path, source)
    assert output.splitlines()[-1].startswith(f"{source.count('def test_')} passed"), output


@pytest.mark.extended
def test_broker_can_start_before_the_collection(tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    output = run_pytest(tmp_path, AT_IMPORT)
    assert output.splitlines()[-1].startswith("1 passed"), output


def test_difference_is_as_shown(kstore_broker):
    kstore_broker.fill("orders", [{"id": 1}, {"id": 2}])
    with pytest.raises(AssertionError) as raised:
        kstore_broker.assert_topic("orders", [{"id": 1}, {"id": 3}])
    assert f"AssertionError: {raised.value}\n" == blocks("text")


@pytest.mark.kcat
def test_shell_example_passes():
    environment = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    # The server keeps the pipe of standard error open, so this returns only if it ends with the shell.
    done = subprocess.run(["bash", "-ec", blocks("bash")], env=environment, capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stdout) == (0, '{"result": 0}\n{"result": null}\n'), done.stderr


def test_every_method_is_in_the_guide_or_in_the_reference(kstore_broker, kstore_cluster, kstore_issuer):
    text = GUIDE + (DOCS / "reference" / "api-testing.md").read_text()
    names = [
        name
        for each in (kstore_broker, kstore_cluster, kstore_cluster.faults, kstore_cluster.time, kstore_issuer)
        for name in dir(each)
    ]
    assert [name for name in names if not name.startswith("_") and name not in text] == []
