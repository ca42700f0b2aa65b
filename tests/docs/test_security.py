"""The broker of docs/security/setup.md. tests/security/test_rolling_changes.py has the steps for a cluster."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.test_readme import commands
from tests.judge.java import free_port, wait_until
from tests.judge.kstore import KstoreServer

PAGE = (Path(__file__).parents[2] / "docs" / "security" / "setup.md").read_text()


def section(heading):
    return PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]


def blocks(text, language):
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def run(block):
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    for command, shown in commands(block):
        ran = subprocess.run(["bash", "-c", command], env=environment, timeout=60, capture_output=True, text=True)
        assert ran.stdout + ran.stderr == shown, command


@pytest.mark.extended
def test_closed_broker_does_what_the_page_shows(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page = section("One secured broker").replace(":9093", f":{free_port()}")
    for name, text in zip(("server", "admin"), blocks(page, "properties"), strict=True):
        Path(f"{name}.properties").write_text(text)
    before, after = blocks(page, "console")
    run(before)
    server = KstoreServer(tmp_path / "data", arguments=["server.properties"])
    server.spawn_only()
    try:
        wait_until(lambda: "ready version" in server.log_tail() or not server.is_running, timeout=60, what="the start")
        assert server.is_running, server.log_tail()
        run(after)
    finally:
        server.kill()
