"""Rows for producer ids and transactions. Both brokers have transaction version 2 (KIP-890)."""

from itertools import cycle

from benchmarks.apis.events import event_batch
from benchmarks.apis.rows.row import Absent, Rows, rare, regular
from benchmarks.apis.rows.state import add_partitions, first_topics, some, transactional_ids, written_topics
from benchmarks.apis.scene import Fields, Scene, Step
from benchmarks.apis.wire import Frame
from kstore.errors import CoordinatorLoadInProgressError
from kstore.protocol.api_keys import Api

ROWS = Rows()
ONE_PRODUCER = Absent("the request names one producer")
# The writers take turns, so that the markers of a transaction are written before the next one of its writer begins.
WRITERS = 8
# The last versions in which the client itself adds partitions and offsets to its transaction.
EXPLICIT_PRODUCE, EXPLICIT_OFFSET_COMMIT, EXPLICIT_END = 11, 4, 4
# No broker gives this id out during a run.
UNUSED_PRODUCER_ID = 1 << 40


class Writer:
    """A transactional producer. A transaction has a record and a committed offset for each partition."""

    def __init__(self, scene: Scene, is_wide: bool) -> None:
        self._scene, self._wire, self._name = scene, scene.connect(), scene.new_name("copier")
        self._written = written_topics(scene, is_wide)
        self._offsets = scene.partitions(first_topics(scene, 10, is_wide), committed_offset=1, committed_metadata="")
        self._producer = scene.new_producer(self._wire, self._name)
        self._sequence = 0

    def transact(self) -> None:
        """The broker adds the partitions, and the end of the transaction gives the producer a new epoch."""
        self._wire.insist(self._produce(None))
        self._wire.call(self._commit_offsets(None))
        ended = self._wire.query(self._scene.frame(Api.END_TXN, **self._identity(), committed=True))
        self._producer = {"producer_id": ended.producer_id, "producer_epoch": ended.producer_epoch}

    def transact_explicitly(self) -> None:
        self._wire.insist(add_partitions(self._scene, self._identity(), self._written))
        self._wire.call(
            self._produce(EXPLICIT_PRODUCE),
            self._scene.frame(Api.ADD_OFFSETS_TO_TXN, **self._identity(), group_id=self._name),
            self._commit_offsets(EXPLICIT_OFFSET_COMMIT),
            self._scene.frame(Api.END_TXN, EXPLICIT_END, **self._identity(), committed=True),
        )
        self._sequence += 1

    def _identity(self) -> Fields:
        return {"transactional_id": self._name, **self._producer}

    def _produce(self, version: int | None) -> Frame:
        records = event_batch(**self._producer, base_sequence=self._sequence, is_transactional=True)
        return self._scene.produce(self._written, records, version, transactional_id=self._name)

    def _commit_offsets(self, version: int | None) -> Frame:
        fields = {"group_id": self._name, "topics": self._offsets}
        return self._scene.frame(Api.TXN_OFFSET_COMMIT, version, **self._identity(), **fields)


@ROWS.add(Api.LIST_TRANSACTIONS, small=rare("a pattern that matches one id"), wide=rare("more than 100 transactions"))
def list_transactions(scene: Scene, is_wide: bool) -> Step:
    pattern = None if is_wide else transactional_ids(scene)[0]
    return scene.repeat(scene.frame(Api.LIST_TRANSACTIONS, transactional_id_pattern=pattern))


@ROWS.add(Api.DESCRIBE_TRANSACTIONS, small=rare("one transaction"), wide=rare("100 transactions"))
def describe_transactions(scene: Scene, is_wide: bool) -> Step:
    names = some(transactional_ids(scene), is_wide)
    return scene.repeat(scene.frame(Api.DESCRIBE_TRANSACTIONS, transactional_ids=names))


@ROWS.add(Api.DESCRIBE_PRODUCERS, small=rare("one partition"), wide=rare("5,000 partitions"))
def describe_producers(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.frame(Api.DESCRIBE_PRODUCERS, topics=scene.indexes(first_topics(scene, 500, is_wide))))


@ROWS.add(Api.INIT_PRODUCER_ID, small=regular("an idempotent producer"), wide=ONE_PRODUCER)
def init_producer(scene: Scene, is_wide: bool) -> Step:
    """Kafka refuses the request while it waits for its next block of ids."""
    busy = [CoordinatorLoadInProgressError.code]
    return scene.repeat(scene.frame(Api.INIT_PRODUCER_ID, expected=busy, transactional_id=None))


@ROWS.add(Api.INIT_PRODUCER_ID, small=rare("a transactional producer"), wide=ONE_PRODUCER)
def init_transactions(scene: Scene, is_wide: bool) -> Step:
    name = scene.new_name("copier")
    return scene.repeat(scene.frame(Api.INIT_PRODUCER_ID, transactional_id=name, transaction_timeout_ms=60_000))


@ROWS.add(
    Api.TXN_OFFSET_COMMIT,
    Api.END_TXN,
    small=regular("a transaction with a record and an offset"),
    wide=regular("the same in 100 partitions"),
)
def transaction(scene: Scene, is_wide: bool) -> Step:
    writers = cycle([Writer(scene, is_wide) for _ in range(WRITERS)])
    return lambda: next(writers).transact()


@ROWS.add(
    Api.ADD_PARTITIONS_TO_TXN,
    Api.ADD_OFFSETS_TO_TXN,
    small=regular("a transaction as librdkafka sends it"),
    wide=regular("the same in 100 partitions"),
)
def explicit_transaction(scene: Scene, is_wide: bool) -> Step:
    writers = cycle([Writer(scene, is_wide) for _ in range(WRITERS)])
    return lambda: next(writers).transact_explicitly()


@ROWS.add(Api.WRITE_TXN_MARKERS, small=rare("an abort in one partition"), wide=rare("an abort in 100 partitions"))
def write_markers(scene: Scene, is_wide: bool) -> Step:
    marker = {"producer_id": UNUSED_PRODUCER_ID, "topics": scene.indexes(written_topics(scene, is_wide))}
    return scene.repeat(scene.frame(Api.WRITE_TXN_MARKERS, markers=[marker]))
