"""The tests of franz-go against three brokers under a controller of Kafka 4 (`make franz-go-test`).

The cluster has Kafka 4's defaults: transaction version 2, the consumer protocol, share groups and eligible leader
replicas.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.judge import home
from tests.judge.home import KAFKA_4
from tests.judge.kraft import Quorum
from tests.judge.kstore import KstoreServer
from tests.kraft.kraft_brokers import errors_of, running
from tests.zk.zk_brokers import bootstrap

GO_MODULE = home.REPOSITORY / "tests/interop/go"
# The defaults of Kafka. The other tests have shorter times.
SESSIONS = {"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000"}
SHARE_TESTS = {"TestShareGroupETL", "TestShareGroupAckOnClose", "TestShareGroupOffsetsAdmin"}
# These need transactions and groups, and must not be skipped.
REQUIRED = {"TestTxnEtl", "TestGroupETL", "Test848RegexBrokerResolves", *SHARE_TESTS}
# This test stops reading after any two topics. It fails if `__consumer_offsets` is one of them, so it gets more tries.
RACY_TEST, TRIES = "Test848RegexBrokerResolves", 10
PACKAGE = "kgo"


def run_go_tests(seeds: str, pattern: str, output: Path, replicas: int = 3) -> dict[str, set[str]]:
    """The names of the tests by their outcome: pass, fail or skip. PACKAGE stands for the run as a whole."""
    settings = {"KGO_SEEDS": seeds, "KGO_TEST_RF": str(replicas), "KGO_TEST_RECORDS": "10000"}
    command = ["go", "test", "-json", "-count=1", "-timeout=20m", f"-run={pattern}"]
    ran = subprocess.run(
        [*command, "github.com/twmb/franz-go/pkg/kgo"],
        cwd=GO_MODULE,
        env=os.environ | settings,
        stdout=subprocess.PIPE,
        check=False,
    )
    events = [json.loads(line) for line in ran.stdout.splitlines()]
    output.write_text("".join(each.get("Output", "") for each in events))
    return {
        outcome: {each.get("Test", PACKAGE) for each in events if each["Action"] == outcome}
        for outcome in ("pass", "fail", "skip")
    }


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.timeout(1500)
def test_franz_go_passes_its_own_tests(tmp_path: Path) -> None:
    output = tmp_path / "franz-go.txt"
    with Quorum(KAFKA_4, tmp_path / "controllers", overrides=SESSIONS) as quorum:
        servers = [
            KstoreServer(tmp_path / f"broker-{number}", overrides=quorum.broker_settings(number) | SESSIONS)
            for number in (1, 2, 3)
        ]
        with running(*servers) as members:
            seeds = bootstrap(members)
            tests = run_go_tests(seeds, os.environ.get("KSTORE_GO_TESTS", ""), output)
            again = tmp_path / "repeated.txt"
            has_lost_race = tests["fail"] == {RACY_TEST, PACKAGE} and "panic:" not in output.read_text()
            if has_lost_race and any(RACY_TEST in run_go_tests(seeds, RACY_TEST, again)["pass"] for _ in range(TRIES)):
                tests |= {"pass": tests["pass"] | tests["fail"], "fail": set()}
            errors = errors_of(*members)
    print({outcome: len(names) for outcome, names in tests.items()}, f"in {output}")
    assert sorted(tests["fail"]) == [], f"see {output}"
    assert PACKAGE in tests["pass"]
    assert "KSTORE_GO_TESTS" in os.environ or tests["pass"] >= REQUIRED
    assert errors == []


@pytest.mark.slow
def test_franz_go_passes_its_share_tests_on_one_broker(tmp_path: Path) -> None:
    with KstoreServer(tmp_path / "data") as server:
        tests = run_go_tests(server.bootstrap, "TestShareGroup", tmp_path / "franz-go.txt", replicas=1)
    assert tests["pass"] >= {PACKAGE, *SHARE_TESTS}, f"see {tmp_path}"
