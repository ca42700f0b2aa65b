"""The guides to the library do what they show.

The blocks of a page run one after another in an empty directory. A `text` block is what the one before it prints.
"""

import contextlib
import io
import logging
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

import kstore

GUIDES = Path(__file__).parents[2] / "docs" / "library"
PAGES = sorted(page.name for page in GUIDES.iterdir() if page.suffix == ".md" and "```python" in page.read_text())
SPECIAL_CASES = "../reference/library.md"
BLOCK = re.compile(r"^```(python|text)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
ARCHIVE = "file:///mnt/archive"


@pytest.fixture
def text(page: str, new_kstore_broker) -> str:
    """The page, with a real archive in place of the one in its examples."""
    text = (GUIDES / page).read_text()
    if ARCHIVE not in text:
        return text
    broker = new_kstore_broker(tiered=True)
    broker.create_topic("orders", remote_storage_enable=True)
    broker.fill("orders", ["tea", "milk"])
    broker.archive("orders")
    return text.replace(ARCHIVE, broker.store_address)


@pytest.mark.parametrize("page", [*PAGES, SPECIAL_CASES])
def test_the_examples_print_what_is_shown(
    page: str, text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    namespace: dict[str, object] = {}
    blocks = BLOCK.findall(text)
    for (language, source), (following, shown) in zip(blocks, [*blocks[1:], ("", "")], strict=True):
        if language != "python":
            continue
        assert "s3://" not in source, "an example must not reach a real bucket"
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed):
            exec(compile(source, page, "exec"), namespace)
        expected = shown if following == "text" else ""
        assert printed.getvalue().replace(str(tmp_path), "") == expected, source


def run_first_example(page: str, containing: str = "") -> dict:
    namespace: dict = {}
    exec(next(source for _, source in BLOCK.findall((GUIDES / page).read_text()) if containing in source), namespace)
    return namespace


def test_first_worker_survives_a_failing_job(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    with kstore.Log.open("jobs") as log:
        log.append("not JSON")
    run_first_example("queues.md")
    printed = capsys.readouterr().out
    assert (printed.count("job 0 failed"), printed.count("mail to ann")) == (5, 1)


def test_logging_handler_lets_a_thread_log_while_another_waits_for_the_log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    appended = []

    def append(message):
        if message == "request":
            thread.submit(handler.handle, logging.makeLogRecord({"msg": "finalizer"})).result(30)
        appended.append(message)

    example = run_first_example(SPECIAL_CASES, containing="class LogHandler")
    handler = example["LogHandler"](SimpleNamespace(append=append))
    with ThreadPoolExecutor(1) as thread:
        handler.handle(logging.makeLogRecord({"msg": "request"}))
    assert appended == ["finalizer", "request"]
