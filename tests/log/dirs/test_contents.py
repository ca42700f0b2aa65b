import shlex

import pytest

import kstore
from kstore.log.dirs.contents import refuse_single_log

CLUSTERS = {
    "zookeeper": {"zookeeper.connect": "127.0.0.1:1", "broker.id": "1"},
    "kraft": {
        "process.roles": "broker",
        "node.id": "1",
        "controller.quorum.voters": "9@127.0.0.1:1",
        "controller.listener.names": "CONTROLLER",
    },
}


@pytest.fixture
def single(tmp_path):
    with kstore.Log.open(tmp_path / "single") as log:
        log.append("value")
    return tmp_path / "single"


def assert_still_writable(path):
    with kstore.Log.open(path) as log:
        assert log.append("next") == 1


@pytest.mark.parametrize("kind", CLUSTERS)
def test_broker_of_a_cluster_refuses_a_single_log(start_broker, single, kind):
    with pytest.raises(kstore.ConfigError, match=r"is a single log of kstore\.Log\.open.*`kstore forward"):
        start_broker(single, overrides=CLUSTERS[kind])
    assert_still_writable(single)


def test_standalone_broker_refuses_a_single_log_as_its_second_disk(start_broker, single, tmp_path):
    kstore.LogStore.open(first := tmp_path / "first").close()
    with pytest.raises(kstore.ConfigError, match=r"Open it once with kstore\.LogStore\.open"):
        start_broker(overrides={"log.dirs": f"{first},{single}"})
    assert_still_writable(single)


@pytest.mark.parametrize("mark", ["meta.properties", "log-0/partition.metadata"])
def test_directory_that_a_broker_has_adopted_is_no_single_log(single, mark):
    (single / mark).touch()
    assert refuse_single_log(str(single), is_in_cluster=True) is None


def test_advised_command_has_the_path_as_one_word(tmp_path):
    kstore.Log.open(path := str(tmp_path / "ann's events")).close()
    with pytest.raises(kstore.ConfigError) as refused:
        refuse_single_log(path, is_in_cluster=True)
    assert path in shlex.split(str(refused.value).split("`")[1])
