"""`kstore.verify` accepts the same places as the command, and refuses the others."""

import pytest

import kstore
from tests.embedded.archives.histories import flip_byte, write_transactions
from tests.embedded.logs import fill, first_segment, flip, open_log
from tests.embedded.programs import run_program


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("count", [0, 30])
def test_intact_single_log_and_its_backup_have_no_findings(tmp_path, shared, count):
    with open_log(tmp_path / "events", shared=shared) as log:
        fill(log, count)
        log.cursor("reader").commit()
        log.queue("worker").take(timeout_s=0)
        assert kstore.verify(tmp_path / "events") == []
        kstore.backup(tmp_path / "events", tmp_path / "backup")
    assert kstore.verify(tmp_path / "events") == kstore.verify(tmp_path / "backup") == kstore.verify(log.path) == []


@pytest.fixture
def writer(tmp_path):
    with open_log(tmp_path / "events") as log:
        yield log


@pytest.mark.parametrize("is_open", [False, True])
def test_finding_names_the_damaged_batch(tmp_path, writer, is_open):
    fill(writer, 30)
    if not is_open:
        writer.close()
    flip(first_segment(writer), 65)
    (found,) = (each for each in kstore.verify(tmp_path / "events") if each.code == "crc")
    assert found == kstore.Finding("damage", "crc", str(first_segment(writer)), 0, found.message)
    assert found.is_damage


def test_home_directory_is_expanded(tmp_path, writer, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    assert kstore.verify("~/events") == []


def test_archive_is_checked_by_its_address(tiered):
    write_transactions(tiered)
    address = tiered.store.address
    folder = f"{address}/{tiered.files.folder}"
    assert kstore.verify(address) == []
    flip_byte(tiered.objects[1], 100)
    assert [each.code for each in kstore.verify(address)] == ["object"]
    assert kstore.verify(address) == kstore.verify(address, topic="t") == kstore.verify(folder)
    with pytest.raises(kstore.UnknownTopicOrPartitionError):
        kstore.verify(address, topic="u")
    with pytest.raises(ValueError, match="already names a topic"):
        kstore.verify(folder, topic="t")


@pytest.mark.parametrize(
    ("paths", "options", "error"),
    [
        (["missing"], {}, FileNotFoundError),
        ([__file__], {}, NotADirectoryError),
        (["."], {}, kstore.ConfigError),
        ([], {}, ValueError),
        (["."], {"topic": "t"}, ValueError),
        (["."], {"region": "eu-west-1"}, ValueError),
        ([".", "file:///missing"], {}, ValueError),
        ([[".", "."]], {}, TypeError),
    ],
)
def test_wrong_arguments_are_refused(tmp_path, monkeypatch, paths, options, error):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(error):
        kstore.verify(*paths, **options)


def test_local_check_loads_neither_the_command_line_nor_a_client(writer):
    source = "import sys, kstore; kstore.verify(sys.argv[1]); print(*sys.modules)"
    assert "kstore.cli" not in run_program(source, writer.path).stdout  # It is also the start of kstore.client.


@pytest.mark.extended
def test_offsets_in_transactions_give_no_notice(tmp_path):
    from confluent_kafka import Consumer, Producer, TopicPartition

    with kstore.Broker(tmp_path) as broker:
        broker.create("t")
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "copier"})
        group = Consumer({"group.id": "g"}).consumer_group_metadata()
        producer.init_transactions(60)
        for offset in range(3):
            producer.begin_transaction()
            producer.send_offsets_to_transaction([TopicPartition("t", 0, offset)], group, 60)
            producer.commit_transaction(60)
    assert [each for each in kstore.verify(tmp_path) if each.code == "sequence"] == []
