"""Every command, with a way to see whether it has really done its work. `test_statuses.py` runs the rows."""

import gzip
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from kstore.log.file_table import ADOPT_FILE
from tests.cli.statuses.scene import LINES, Scene, write_properties

TEXT = "".join(f"{line}\n" for line in LINES)
JSON_LINES = "".join(f'{{"value": "{line}"}}\n' for line in LINES)


class Row(NamedTuple):
    """A row has `changes`, `prints` or both. Together they tell whether the work is done."""

    line: str
    # Looks at the scene after the command.
    changes: Callable[[Scene], object] | None = None
    # The end of the work, as it appears on standard output.
    prints: str = ""
    prepare: Callable[[Scene], object] | None = None
    # The API that carries the work, if the command uses a broker.
    request: str | None = None
    # Makes an input of the command break off.
    cut_input: Callable[[Scene], object] | None = None
    # The records that a group will not get again. They must all have been printed.
    consumed: Callable[[Scene], int] | None = None
    # The status after all the work is done. It is 1 for a check that finds damage.
    status: int = 0
    # The command runs until a signal stops it.
    is_endless: bool = False

    @property
    def name(self) -> str:
        return " ".join(word for word in self.line.split() if "{" not in word and word != "-b")


def asks(line, request, **fields):
    return Row(f"kstore {line} -b {{broker}}", request=request, **fields)


def after(line):
    return lambda scene: scene.shows(line)


def showing(line, text):
    return lambda scene: text in scene.shows(line)


def not_showing(line, text):
    return lambda scene: text not in scene.shows(line)


def given(content):
    return lambda _: Path("input").write_bytes(content)


def halved(name):
    return lambda _: Path(name).write_bytes((content := Path(name).read_bytes())[: len(content) // 2 + 1])


def has_all_lines(scene):
    return [each.value.decode() for each in scene.brokers.read("orders")] == 2 * LINES


def committed(scene):
    return sum(scene.brokers.committed_offsets("new").values())


def accepted(scene):
    (group,) = scene.run("groups describe new --json -b {broker}").rows
    return sum(each["committed"] or 0 for each in group["offsets"])


def has_moved(replicas):
    return lambda scene: scene.replicas() == replicas


def with_plan(scene):
    scene.with_cluster()
    Path("input").write_text('{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [2]}]}')


def with_export(scene):
    scene.shows("cluster export saved --records orders")
    scene.shows("topics delete orders")


def cut_saved_records(scene):
    halved(next(Path("saved").rglob("*.jsonl")))(scene)


def cut_pack(scene):
    halved(max(Path("store/data").iterdir(), key=lambda each: each.stat().st_size))(scene)


def cut_object(scene):
    halved(scene.objects()[0])(scene)


ACL = "--user ann --operation Read --topic orders"
QUOTA = "quotas set --user ann --producer-byte-rate 1MB"
MOVE = "--execute --wait 30"

RECORDS = [
    asks(
        "produce orders -f input -i lines",
        "Produce",
        prepare=given(gzip.compress(TEXT.encode())),
        changes=has_all_lines,
        cut_input=halved("input"),
    ),
    asks(
        "produce orders -f input --json",
        "Produce",
        prepare=given(JSON_LINES.encode()),
        changes=has_all_lines,
        prints='"offset":1999',
        cut_input=halved("input"),
    ),
    asks(
        "forward {data} orders -e",
        "EndTxn",
        changes=has_all_lines,
        cut_input=Scene.damage,
    ),
    asks("consume orders -e", "Fetch", prints=LINES[-1]),
    asks("consume orders -e --group new", "OffsetCommit", prints=LINES[-1], consumed=committed),
    asks(
        "consume orders -e --share-group new --from-beginning", "ShareAcknowledge", prints=LINES[-1], consumed=accepted
    ),
]
TOPICS = [
    asks("topics list", "Metadata", prints="orders"),
    asks("topics describe orders", "ListOffsets", prints="1000"),
    asks("topics create a b", "CreateTopics", prints="created b", changes=lambda scene: "b" in scene.brokers.topics),
    asks(
        "topics alter orders -p 2 -c retention.ms=7",
        "IncrementalAlterConfigs",
        prints="altered",
        changes=showing("topics describe orders", "retention.ms=7"),
    ),
    asks("topics delete orders", "DeleteTopics", prints="deleted", changes=not_showing("topics list", "orders")),
    asks("topics empty orders", "DeleteRecords", prints="emptied", changes=not_showing("consume orders -e", "0")),
    asks(
        "topics empty orders --until 7",
        "DeleteRecords",
        prints="7 offsets",
        changes=lambda scene: len(scene.brokers.read("orders")) == len(LINES) - 7,
    ),
    asks(
        "topics elect preferred",
        "ElectLeaders",
        prepare=Scene.with_other_leader,
        prints="elected",
        changes=lambda scene: scene.brokers.leader("pair") == 1,
    ),
    asks(
        f"topics reassign --file input {MOVE}",
        "AlterPartitionReassignments",
        prepare=with_plan,
        prints="orders",
        changes=has_moved([1, 2]),
        cut_input=halved("input"),
    ),
]
GROUPS = [
    asks("groups list", "ListGroups", prepare=Scene.with_group, prints="billing"),
    asks("groups describe billing", "OffsetFetch", prepare=Scene.with_group, prints="995"),
    asks(
        "groups reset-offsets billing --topic orders --to 7 --execute",
        "OffsetCommit",
        prepare=Scene.with_group,
        prints="orders",
        changes=lambda scene: scene.brokers.committed_offsets("billing") == {("orders", 0): 7},
    ),
    asks(
        "groups config workers --set share.record.lock.duration.ms=50s",
        "IncrementalAlterConfigs",
        prints="altered",
        changes=showing("groups config workers", "50000"),
    ),
    asks(
        "groups delete billing",
        "DeleteGroups",
        prepare=Scene.with_group,
        prints="deleted",
        changes=not_showing("groups list", "billing"),
    ),
    asks(
        "groups delete billing --topic orders",
        "OffsetDelete",
        prepare=Scene.with_group,
        prints="deleted",
        changes=lambda scene: not scene.brokers.committed_offsets("billing"),
    ),
    asks(
        "groups delete --idle-since 2200-01-01T00:00Z --execute",
        "DeleteGroups",
        prepare=Scene.with_group,
        prints="deleted",
        changes=not_showing("groups list", "billing"),
    ),
    asks("transactions list", "ListTransactions", prepare=Scene.with_transaction, prints="Ongoing"),
    asks("transactions describe t", "DescribeTransactions", prepare=Scene.with_transaction, prints="orders-0"),
    asks(
        "transactions abort t",
        "InitProducerId",
        prepare=Scene.with_transaction,
        prints="aborted",
        changes=not_showing("transactions list", "Ongoing"),
    ),
    asks("transactions hanging", "DescribeProducers", prepare=Scene.with_transaction, prints="TOPIC"),
]
CLUSTER = [
    asks("cluster status", "Metadata", prints="0 offline"),
    asks("cluster status --watch", None, prints="0 offline", is_endless=True),
    asks("console --listen 0", None, prints="http://", is_endless=True),
    asks("cluster disks", "DescribeLogDirs", prints="orders"),
    asks("cluster config --all", "DescribeConfigs", prints="log.retention.ms"),
    asks(
        "cluster config --set log.retention.ms=77777",
        "IncrementalAlterConfigs",
        prints="altered",
        changes=showing("cluster config", "77777"),
    ),
    asks(
        f"cluster rebalance {MOVE}",
        "AlterPartitionReassignments",
        prepare=Scene.with_cluster,
        prints="spread evenly",
        changes=has_moved([1, 2]),
    ),
    asks(
        f"cluster drain 1 {MOVE}",
        "AlterPartitionReassignments",
        prepare=Scene.with_cluster,
        prints="no replicas",
        changes=has_moved([2, 2]),
    ),
    asks(
        "cluster backup {store}",
        "Fetch",
        prints="1 partition",
        changes=lambda _: any(each.stat().st_size > 50_000 for each in Path().glob("store/data/*")),
    ),
    asks(
        "cluster export saved --records orders",
        "Fetch",
        prints="1000",
        changes=lambda _: Path("saved/cluster.json").exists(),
    ),
    asks(
        "cluster import saved --execute",
        "Produce",
        prepare=with_export,
        prints="orders",
        changes=lambda scene: "orders" in scene.brokers.topics and len(scene.brokers.read("orders")) == len(LINES),
        cut_input=cut_saved_records,
    ),
    asks(
        "cluster after-snapshot --server-config server.properties --execute",
        "Metadata",
        prepare=Scene.with_snapshot,
        prints="table",
        changes=lambda _: not Path("snapshot/table-0").exists(),
        cut_input=halved("snapshot/meta.properties"),
    ),
]
WITH_ZOOKEEPER = [
    Row(
        "kstore cluster join --server-config server.properties --execute",
        prepare=Scene.with_standalone_broker,
        prints="joined",
        changes=lambda _: not Path("data/__cluster_metadata-0").exists(),
        cut_input=halved("data/meta.properties"),
    ),
    Row(
        "kstore cluster after-restore --server-config server.properties",
        prepare=Scene.with_stopped_cluster,
        prints="start all brokers",
        changes=lambda scene: scene.partition_state().version > 0,
    ),
    Row(
        "kstore cluster close-zookeeper --server-config server.properties",
        prepare=Scene.with_stopped_cluster,
        prints="closed",
        changes=lambda scene: scene.partition_state().aversion > 0,
    ),
]
ACCESS = [
    asks("acls list", "DescribeAcls", prepare=after(f"acls add {ACL}"), prints="ann"),
    asks(f"acls add {ACL}", "CreateAcls", prints="ann", changes=showing("acls list", "ann")),
    asks(
        f"acls delete {ACL} --execute",
        "DeleteAcls",
        prepare=after(f"acls add {ACL}"),
        prints="ann",
        changes=not_showing("acls list", "ann"),
    ),
    asks("users list", "DescribeUserScramCredentials", prepare=after("users add ann --password x"), prints="ann"),
    asks("users add ann --password x", "AlterUserScramCredentials", prints="ann", changes=showing("users list", "ann")),
    asks(
        "users delete ann",
        "AlterUserScramCredentials",
        prepare=after("users add ann --password x"),
        prints="ann",
        changes=not_showing("users list", "ann"),
    ),
    asks("quotas list", "DescribeClientQuotas", prepare=after(QUOTA), prints="ann"),
    asks(QUOTA, "AlterClientQuotas", prints="ann", changes=showing("quotas list", "ann")),
    asks(
        "quotas delete --user ann",
        "AlterClientQuotas",
        prepare=after(QUOTA),
        prints="ann",
        changes=not_showing("quotas list", "ann"),
    ),
    Row(
        "kstore certs one two",
        prepare=lambda scene: scene.run("certs first"),
        prints="two.pem",
        changes=lambda _: Path("certs/two.pem").exists(),
        cut_input=halved("certs/ca.key"),
    ),
]
ARCHIVES = [
    asks(
        "remote init {store}",
        "Metadata",
        prepare=Scene.with_cluster,  # A standalone broker would initialize its store itself.
        prints="initialized",
        changes=lambda _: any(each.is_file() for each in Path("store").rglob("*")),
    ),
    Row(
        "kstore remote list {store} old",
        prepare=Scene.with_archive,
        prints="1000",
        cut_input=lambda scene: halved(scene.manifest)(scene),
    ),
    asks(
        "remote restore {store} old --as copy",
        "CreateTopics",
        prepare=Scene.with_archive,
        prints="copy",
        changes=lambda scene: "copy" in scene.brokers.topics and len(scene.brokers.read("copy")) == len(LINES),
        cut_input=cut_object,
    ),
    Row(
        "kstore remote rebuild {store} old",
        prepare=Scene.with_lost_manifest,
        prints="rebuilt",
        changes=lambda _: any(Path("store").glob("*/old.*/0/manifest")),
        cut_input=cut_object,
    ),
    asks(
        "remote close {store} old",
        "DescribeConfigs",
        prepare=Scene.with_tiering_turned_off,
        prints="closed",
        changes=lambda scene: not scene.objects(),
    ),
    Row(
        "kstore remote adopt --server-config server.properties",
        prepare=Scene.with_restored_backup,
        prints="adopted",
        changes=lambda _: not Path("restored", ADOPT_FILE).exists(),
        cut_input=halved("restored/meta.properties"),
    ),
]
FILES = [
    Row("kstore log dump {data} --records --full", prints=LINES[-1], cut_input=Scene.damage),
    Row("kstore log dump {store} --records --full", prepare=Scene.with_archive, prints=LINES[-1], cut_input=cut_object),
    Row("kstore log verify {data}", prints="1000 records", cut_input=Scene.damage),
    Row("kstore log verify {data} --json", prepare=Scene.damage, prints="summary", status=1),
    Row("kstore log export {data}", prints=LINES[-1], cut_input=Scene.damage),
    Row(
        "kstore log export {data} -o out.csv",
        changes=lambda _: Path("out.csv").exists() and LINES[-1] in Path("out.csv").read_text(),
        cut_input=Scene.damage,
    ),
    Row(
        "kstore log backup {data} copy",
        prints="1 partition",
        changes=lambda scene: scene.values_in("copy") == LINES,
        cut_input=Scene.damage,
    ),
    Row(
        "kstore log backup {data} {store} --keep 2d",
        prints="1 partition",
        changes=lambda _: Path("store/points").exists(),
        cut_input=Scene.damage,
    ),
    Row(
        "kstore log restore {store} copy",
        prepare=Scene.with_point,
        prints="1 partition",
        changes=lambda scene: scene.values_in("copy") == LINES,
        cut_input=cut_pack,
    ),
    Row("kstore log points {store} --max-age 1h", prepare=Scene.with_point, prints="1 point", cut_input=cut_pack),
    Row(
        "kstore log repair {data} --from backup --execute",
        prepare=Scene.with_damage_and_backup,
        prints="rewritten",
        changes=lambda scene: bytes(300) not in scene.segment.read_bytes(),
        cut_input=lambda scene: scene.damage(next(Path("backup").glob("log-0/*.log"))),
    ),
    Row("kstore log queues {data}", prints="999"),
    Row("kstore log retry {data} mailer 0 --execute", prints="done", changes=lambda scene: scene.jobs() == (1000, 0)),
    Row("kstore log discard {data} mailer 0 --execute", prints="done", changes=lambda scene: scene.jobs() == (999, 0)),
    Row("kstore log reset {data} mailer --to end --execute", prints="done", changes=lambda scene: not scene.jobs()[0]),
    Row("kstore log cursors {data}", prints="999"),
    Row(
        "kstore log seek {data} uplink --to 7 --execute",
        prints="done",
        changes=lambda scene: "993" in scene.run("log cursors data").out,
    ),
]
OTHERS = [
    Row("kstore completion bash", prints="complete"),
    Row(
        "kstore-server server.properties --check",
        prepare=lambda _: write_properties({"node.id": "1", "log.dirs": "data"}),
        prints="is valid",
    ),
    Row("kafka-topics --list --bootstrap-server {broker}", prints="orders"),
    Row(
        "kafka-topics --create --topic new --bootstrap-server {broker}",
        request="CreateTopics",
        prints="Created",
        changes=lambda scene: "new" in scene.brokers.topics,
    ),
    Row("kafka-cluster cluster-id -b {broker}", prints="Cluster ID"),
    Row("kafka-broker-api-versions --bootstrap-server {broker}", prints="Produce"),
]
TABLE = [*RECORDS, *TOPICS, *GROUPS, *CLUSTER, *WITH_ZOOKEEPER, *ACCESS, *ARCHIVES, *FILES, *OTHERS]
