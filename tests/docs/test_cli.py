"""The examples of the command line print what they show, one after the other on one kstore-server."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from kstore.operations.verifying import findings
from tests.docs.test_readme import commands
from tests.fix_kstore import StartKstore

ROOT = Path(__file__).parents[2]
# The first page creates the topic that the others use.
PAGES = ("tools/start.md", "tools/admin.md", "failures/damage.md")
CLI = "".join((ROOT / "docs" / name).read_text() for name in PAGES)
# A size depends on how the producer has put the records into batches.
TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z|(?<=\"timestamp\":)\d+|(?<=producer )\d{16}|(?<=3  )\d{3} B")
CLUSTER = re.compile(r"(?<=cluster )[\w-]{22}|(?<=127\.0\.0\.1:)\d+")


def masked(text: str) -> str:
    return CLUSTER.sub("ANY", TIME.sub("TIME", text))


@pytest.mark.extended
def test_the_examples_do_what_they_show(start_kstore: StartKstore, tmp_path: Path) -> None:
    overrides = {"offsets.topic.num.partitions": "2", "group.initial.rebalance.delay.ms": "0"}
    server = start_kstore(tmp_path / "data", overrides=overrides)
    environment = os.environ | {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
        "PYTHONUNBUFFERED": "1",  # so that output and notes have the same order as in a terminal
        "KSTORE_BOOTSTRAP_SERVER": server.bootstrap,
    }
    blocks = re.findall(r"^```console\n(.*?)^```$", CLI, re.MULTILINE | re.DOTALL)
    examples = [example for block in blocks for example in commands(block)]
    assert len(examples) >= 15
    for command, shown in examples:
        ran = subprocess.run(
            ["bash", "-c", command],
            cwd=tmp_path,
            env=environment,
            timeout=60,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert masked(ran.stdout) == masked(shown), command


def test_every_code_of_a_finding_is_told() -> None:
    sources = (Path(findings.__file__).parent / name for name in ("segment_check.py", "partition_check.py"))
    sources = [*sources, *Path(findings.__file__).parent.glob("*_check.py")]
    used = {
        code
        for source in sources
        for code in re.findall(r'(?:damaged|note|tell)\(\s*[^"]*?"([a-z-]+)"', source.read_text())
    }
    used |= set(re.findall(r'^    code = "([a-z-]+)"', "".join(s.read_text() for s in sources), re.MULTILINE))
    told = set(re.findall(r"`([a-z-]+)`", (ROOT / "docs/failures/damage.md").read_text()))
    used.discard("leader-epoch-checkpoint")  # a file name, which precedes the code in one call
    assert len(used) > 15
    assert used <= told
