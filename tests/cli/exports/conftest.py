from contextlib import ExitStack

import pytest

from kstore.testing import EphemeralBroker, EphemeralCluster
from tests.cli.exports.sites import EXPORT, WITH_ACLS, Site, numbered


@pytest.fixture
def stack(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def site_at(kstore, stack):
    def connect(bootstrap):
        stack.enter_context((site := Site(kstore, bootstrap)).client)
        return site

    return connect


@pytest.fixture
def start(site_at, stack):
    def start_site(config=WITH_ACLS, size=None):
        brokers = stack.enter_context(EphemeralCluster(size, config=config) if size else EphemeralBroker(config=config))
        site = site_at(brokers.bootstrap_servers)
        site.brokers = brokers
        return site

    return start_site


@pytest.fixture
def old(start):
    return start()


@pytest.fixture
def new(start):
    return start()


@pytest.fixture
def exported(old):
    old.create("t", 2, retention_ms=-1, max_message_bytes=500)
    for first in range(0, 9, 3):
        old.write("t", numbered(3, first))
    old.commit("g", "t", 5)
    old.run("acls add --user alice --operation Read --topic t --cluster")
    old.run(EXPORT, "--records=t")
