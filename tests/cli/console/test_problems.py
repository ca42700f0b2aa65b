"""The overview shows each problem. `KSTORE_PICTURES` names a directory for a picture of each."""

import os

import pytest

from tests.cli.troubles import TROUBLES, lose_records, troubled_cluster
from tests.judge.browser import running_console
from tests.marks import slow

pytestmark = pytest.mark.browser


@pytest.mark.extended
@pytest.mark.parametrize(
    "trouble", [each if each is lose_records else slow(each) for each in TROUBLES], ids=lambda each: each.__name__
)
def test_overview_shows_the_problem(browser, tmp_path, monkeypatch, trouble):
    _, state, words = TROUBLES[trouble]
    with troubled_cluster(tmp_path) as cluster, running_console(cluster.brokers.bootstrap_servers) as console:
        browser.get(console.url)
        browser.find(".tile", "Healthy")
        trouble(cluster, monkeypatch)
        browser.find(".problems", *words)
        browser.find(".tile", state)
        if directory := os.environ.get("KSTORE_PICTURES"):
            browser.save_screenshot(f"{directory}/{trouble.__name__}.png")
