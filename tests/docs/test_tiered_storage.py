"""The first example of docs/broker/tiered-storage.md prints what it shows, and frees the broker's disk."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.test_readme import ROOT, commands
from tests.fix_kstore import StartKstore
from tests.judge.java import wait_until

GUIDE = (ROOT / "docs/broker/tiered-storage.md").read_text()


@pytest.mark.extended
def test_example_with_a_directory_does_what_it_shows(start_kstore: StartKstore, tmp_path: Path) -> None:
    given = re.findall(r'--override "?([\w.]+)=([^\s"]+)', GUIDE)
    overrides = {key: text.replace("$PWD", str(tmp_path)) for key, text in given}
    server = start_kstore(tmp_path / "data", overrides=overrides)
    environment = os.environ | {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
        "KSTORE_BOOTSTRAP_SERVER": server.bootstrap,
    }
    (block,) = re.findall(r"(?ms)^```console\n(.*?)^```$", GUIDE)
    for command, shown in commands(block):
        ran = subprocess.run(["bash", "-c", command], env=environment, timeout=120, capture_output=True, text=True)
        assert ran.stdout + ran.stderr == shown, command
    (partition,) = (tmp_path / "data").rglob("orders-0")
    wait_until(lambda: not (partition / f"{0:020}.log").exists(), timeout=60, what="the release of the first segment")
