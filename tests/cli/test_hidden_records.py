"""A command that ends before an open transaction names it."""

from pathlib import Path

from confluent_kafka import Producer

from kstore.testing import EphemeralCluster
from tests.cli.run import Kstore
from tests.fix_kstore import StartKstore


def test_open_transaction_is_named(kstore: Kstore, start_kstore: StartKstore, tmp_path: Path) -> None:
    server = start_kstore(overrides={"transaction.state.log.num.partitions": "1"})
    (tmp_path / "lines").write_text("a\nb\n")
    produce = ("produce", "t", "-f", tmp_path / "lines", "-b", server.bootstrap)
    kstore(*produce)
    producer = Producer(
        {"bootstrap.servers": server.bootstrap, "transactional.id": "stuck", "transaction.timeout.ms": 600_000}
    )
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("t", "open")
    producer.flush(60)
    kstore(*produce)
    (listed,) = kstore("transactions", "list", "--json", "-b", server.bootstrap).rows
    for command, name in (
        (("consume", "t", "-e", "--json", "-b", server.bootstrap), "'stuck'"),
        (("log", "export", server.log_directory), f"of producer {listed['producer_id']}"),
    ):
        for options, count, hidden in (
            ("", 2, "3 offsets from 2"),
            ("--until end", 2, "3 offsets from 2"),
            ("--from 4", 0, "1 offset from 4"),
            ("--until 2", 2, None),
            ("--uncommitted", 5, None),
        ):
            ran = kstore(*command, *options.split())
            notice = f"kstore: t-0: the open transaction {name} hides {hidden} on" if hidden else ""
            assert (ran.status, len(ran.rows), ran.err.partition(";")[0]) == (0, count, notice), (command, options)
    producer.abort_transaction(60)


def test_group_reads_although_a_partition_is_offline(kstore: Kstore, kstore_cluster: EphemeralCluster) -> None:
    kstore_cluster.create_topic("t", partitions=3, replicas=1, min_insync_replicas=1)
    kstore_cluster.fill("t", ["a", "b"], partition=0)
    consume = ("consume", "t", "-g", "g", "-e", "-n", 1, "-b", kstore_cluster.bootstrap_servers)
    assert kstore(*consume).out == "a\n"
    kstore_cluster.faults.stop_broker(kstore_cluster.leader("t", 1))
    ran = kstore(*consume)
    assert (ran.status, ran.out, "t-1 is offline" in ran.err) == (0, "b\n", True)
