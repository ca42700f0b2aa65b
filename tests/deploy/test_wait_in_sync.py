"""The check before and after each restart of a broker, with a fake `kstore cluster status`."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from kstore.server.metadata.contact import LostContact

SCRIPT = Path(__file__).parents[2] / "deploy/ansible/roles/kstore/files/wait_in_sync.py"


def row(broker: int, **changes: object) -> dict[str, object]:
    return {"broker": broker, "alive": True, "controls": broker == 2, "out_of_sync": 0} | changes


def lost(broker: int) -> str:
    return str(LostContact(broker, "fetching from", 10, "no response"))


@pytest.mark.parametrize(
    ("scope", "brokers", "status", "fault"),
    [
        ("all", [row(1), row(2)], 0, ""),
        ("all", [row(2)], 0, "one: the broker is not in the cluster"),
        ("all", [row(1), row(2)], 4, "not in sync"),
        ("all", [row(1), row(2, controls=False)], 0, "not in sync"),
        ("others", [row(1, alive=False, out_of_sync=5), row(2)], 3, ""),
        ("others", [row(1), row(2, out_of_sync=5)], 3, "two: 5 replicas are out of sync"),
        ("others", [row(1), row(2), row(7, alive=False)], 3, "broker 7: the broker is not in the cluster"),
        ("others", None, 1, "two: the broker is not in the cluster"),
        ("others", [row(1), row(2, problem="silent-broker")], 3, "two: silent-broker"),
        ("others", [row(1, problem="silent-broker"), row(2, problem="full-disk")], 3, ""),
        ("others", [row(1), row(2, problem="no-contact")], 3, "two: no-contact"),
        ("others", [row(1), row(2, problem="no-contact", detail=lost(1))], 3, ""),
        ("others", [row(1), row(2, problem="no-contact", detail=lost(11))], 3, "two: no-contact"),
        ("own", [row(1, problem="no-zookeeper"), row(2)], 3, "one: no-zookeeper"),
        ("own", [row(1), row(2, out_of_sync=5)], 3, ""),
        ("own", [row(1, out_of_sync=5), row(2)], 3, "one: 5 replicas are out of sync"),
    ],
)
def test_only_brokers_in_the_scope_count(tmp_path: Path, scope: str, brokers: list, status: int, fault: str) -> None:
    fake = tmp_path / "kstore"
    controller = next((each["broker"] for each in brokers or () if each["controls"]), None)
    troubled = [each for each in brokers or () if "problem" in each]
    problems = [
        {"kind": each["problem"], "title": each["problem"], "brokers": [each["broker"]], "detail": each.get("detail")}
        for each in troubled
    ]
    output = json.dumps({"brokers": brokers, "controller": controller, "problems": problems}) if brokers else ""
    fake.write_text(f"#!/bin/sh\nprintf '{output}'\nexit {status}\n")
    fake.chmod(0o755)
    command = [sys.executable, SCRIPT, fake, "unused", "0", scope, "1", "one=1", "two=2"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == (1 if fault else 0)
    assert fault in done.stderr
