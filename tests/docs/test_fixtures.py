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
# The first page has the imports and the tested function, which the others use too.
PAGES = sorted((DOCS / "testing").glob("*.md"), key=lambda page: (page.name != "pytest.md", page.name))
GUIDE = "".join(page.read_text() for page in PAGES)
CONFTEST = re.search(r"(?s)# conftest\.py\n.*?(?=```)", GUIDE)[0]
AT_IMPORT = """
import os
from confluent_kafka import Producer

SERVERS = os.environ["KAFKA_BROKERS"]

def test_address_was_known_before_the_collection(kstore_broker):
    assert kstore_broker.bootstrap_servers == SERVERS
    assert Producer({"bootstrap.servers": SERVERS}).list_topics(timeout=60).brokers
"""


def blocks(language):
    return "\n\n".join(re.findall(rf"(?ms)^```{language}\n(.*?)^```$", GUIDE))


@pytest.mark.extended
def test_python_examples_pass(tmp_path):
    source = blocks("python").replace("19092", str(free_port())).replace(CONFTEST, "")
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
