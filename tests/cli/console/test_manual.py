"""The console serves each page of the manual that its advice cites."""

import re
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from kstore.cli.inspection.problems import WORDINGS
from tests.judge.browser import running_console

ROOT = Path(__file__).parents[3]


def test_cited_pages_are_served(kstore_server):
    with running_console(kstore_server.bootstrap) as console:
        for page in {page for each in WORDINGS.values() for page in re.findall(r"docs/[\w/-]+\.md", each.advice)}:
            with urlopen(f"{console.url}{page}", timeout=60) as response:
                assert response.read() == (ROOT / page).read_bytes()
        with pytest.raises(HTTPError, match="404"):
            urlopen(f"{console.url}docs/../README.md", timeout=60)
