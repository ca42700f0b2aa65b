"""The examples of the README and docs/broker/run.md, run as a reader would: what they show is what happens."""

import os
import re
import subprocess
import sys
from pathlib import Path

import kstore
from tests.fix_kstore import StartKstore

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text() + (ROOT / "docs/broker/run.md").read_text()


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", README, re.MULTILINE | re.DOTALL)


def python_example(text: str) -> str:
    """The only Python example that contains this text."""
    (example,) = (block for block in blocks("python") if text in block)
    return example


def commands(block: str) -> list[tuple[str, str]]:
    """(command, the output that is shown for it) for each `$` line."""
    parts = re.split(r"^\$ (.*)\n", block, flags=re.MULTILINE)[1:]
    return list(zip(parts[::2], parts[1::2], strict=True))


def test_the_shell_examples_do_what_they_show(start_kstore: StartKstore, tmp_path: Path) -> None:
    server = start_kstore(tmp_path / "data")
    environment = os.environ | {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
        "KSTORE_BOOTSTRAP_SERVER": server.bootstrap,
    }
    examples = [example for block in blocks("console") for example in commands(block)]
    assert len(examples) >= 5
    for command, shown in examples:
        finished = subprocess.run(
            ["bash", "-c", command],
            cwd=tmp_path,
            env=environment,
            timeout=60,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        told = re.sub(r"process \d+ \([^)]+\)", "process 4711 (kstore-server)", finished.stdout)
        assert told.replace(f"{tmp_path}/", "") == shown, command


def test_the_python_example_does_what_it_shows(start_kstore: StartKstore, tmp_path: Path) -> None:
    server = start_kstore(tmp_path / "data")
    example, (shown,) = python_example("127.0.0.1:9092"), blocks("text")
    finished = subprocess.run(
        [sys.executable, "-c", example.replace("127.0.0.1:9092", server.bootstrap)],
        timeout=60,
        capture_output=True,
        text=True,
        check=True,
    )
    assert finished.stdout == shown


def test_the_example_of_the_library_runs(tmp_path: Path) -> None:
    subprocess.run(
        [sys.executable, "-c", python_example("kstore.Log.open")],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
        timeout=60,
        capture_output=True,
        text=True,
        check=True,
    )
    with kstore.Log.open(tmp_path / "events") as log:
        assert log[0].value == b"paid"


def test_the_example_of_a_test_passes(kstore_broker) -> None:
    exec(python_example("def test_order"), namespace := {})
    namespace["test_order"](kstore_broker)


def test_the_readme_has_at_most_800_words() -> None:
    assert len((ROOT / "README.md").read_text().split()) <= 800


def test_every_make_target_that_is_named_exists() -> None:
    makefile = (ROOT / "Makefile").read_text()
    named = set(re.findall(r"`make ([a-z-]+)`", README))
    assert named
    missing = {target for target in named if not re.search(rf"^{target}:", makefile, re.MULTILINE)}
    assert missing == set()
