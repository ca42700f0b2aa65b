"""Kafka rebuilds the leader epochs that kstore had not written before a crash (rule epoch-before-recovery-point)."""

from pathlib import Path

import pytest

from kstore.log.file_table import RECOVERIES_FILE
from tests.durable.real_cuts import run_kstore
from tests.fix_broker import LIKE_KAFKA, Client, batch
from tests.fix_kafka import StartKafka
from tests.fix_kstore import StartKstore

pytestmark = pytest.mark.kafka

EPOCHS = "leader-epoch-checkpoint"


@pytest.mark.extended
def test_kafka_finds_the_epochs_that_the_file_lacks(
    start_kstore: StartKstore, start_kafka: StartKafka, tmp_path: Path
) -> None:
    directory = tmp_path / "data"
    server = start_kstore(directory, overrides=LIKE_KAFKA)
    with Client(server.port) as client:
        client.create_topic("t", 2)
    for _ in range(2):  # A start after a kill raises the epoch.
        server.kill()
        server.start()
        with Client(server.port) as client:
            assert [client.produce("t", batch(b"x"), partition=index).error_code for index in range(2)] == [0, 0]
    server.kill()
    (directory / "t-0" / EPOCHS).write_text("0\n1\n1 0\n")
    (directory / "t-0" / RECOVERIES_FILE).unlink(missing_ok=True)  # A flush notes its end only after the epochs.
    run_kstore("log", "repair", "--execute", directory)  # It must not take the newer epoch for damage.
    (directory / "t-1" / EPOCHS).unlink()
    kafka = start_kafka("3.9.1", directory, overrides={"log.retention.ms": "-1"})  # The records are from 1970.
    kafka.stop()
    for name in ("t-0", "t-1"):
        assert (directory / name / EPOCHS).read_text().splitlines()[2:4] == ["1 0", "2 1"]
