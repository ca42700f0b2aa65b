"""kstore: Apache Kafka's log, file formats, protocol and replication as a small native engine.

    with kstore.Log.open("events") as log:
        offset = log.append(b"value", key=b"k")
        for record in log.read(offset): ...

`docs/reference/api.md` describes the names in `__all__`. `import kstore` loads none of them before it is used.

The layers, lowest first. A layer imports only lower layers (`tests/test_layering.py` checks this):

0. errors, model, clock, common,
   _version, _pyinstaller             shared by all layers
1. `src/`                             C, without Python
2. _native                            the storage core in Cython: batches, segments, the log's appends, codecs
3. log, protocol, security            one partition on disk; messages and framing; certificates and logins
4. replica, coordinator, cluster,
   remote                             leader and high watermark; groups; metadata; formats and rules of tiered storage
5. client                             requests to other brokers, and to the store of tiered storage
6. server                             sockets, tasks, timers, request handlers
7. embedded                           the library in this process
8. operations, testing                backups, forwarding and verifying; brokers for the tests of other programs
9. cli                                the command line

PYTEST_DONT_REWRITE: without this word pytest warns if a package with a plugin was imported before it.
"""

from sys import modules as _modules

from kstore.common.late_imports import load as _load

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kstore._native.batches.batch import RecordBatch
    from kstore._native.batches.record import Record
    from kstore.clock import ManualClock
    from kstore.embedded.aio.cursor import AsyncCursor
    from kstore.embedded.aio.log import AsyncBatch, AsyncLog, AsyncReadonlyLog
    from kstore.embedded.aio.queue import AsyncJob, AsyncQueue
    from kstore.embedded.aio.store import AsyncLogStore, AsyncReadonlyStore
    from kstore.embedded.aio.table import AsyncTable
    from kstore.embedded.batch import Batch, Pending
    from kstore.embedded.broker import Broker
    from kstore.embedded.log import Log
    from kstore.embedded.message import Message
    from kstore.embedded.queues.counting import DelayedJob, QueueCounts
    from kstore.embedded.queues.queue import FailedJob, Job, Queue
    from kstore.embedded.reading.cursor import Cursor
    from kstore.embedded.reading.views.scan import Scan
    from kstore.embedded.reading.views.table import Table
    from kstore.embedded.readonly.log import ReadonlyLog
    from kstore.embedded.readonly.store import ReadonlyStore
    from kstore.embedded.shared.log import SharedLog
    from kstore.embedded.store import LogStore
    from kstore.errors import (
        BackupError,
        ClosedError,
        ConfigError,
        CorruptRecordError,
        CursorError,
        DirectoryInUseError,
        ForkedError,
        ForwardError,
        InvalidConfigError,
        JobLostError,
        KafkaError,
        KafkaStorageError,
        KstoreError,
        LogTruncatedError,
        MessageTooLargeError,
        NoSuchRecordError,
        OffsetConflictError,
        OffsetOutOfRangeError,
        QueueError,
        ReentrantCallError,
        TopicAlreadyExistsError,
        UnknownTopicOrPartitionError,
    )
    from kstore.operations.backups.backup import backup
    from kstore.operations.backups.building import BackupResult
    from kstore.operations.backups.points.restore import RestoreResult, restore
    from kstore.operations.forwarding.forward import forward
    from kstore.operations.verifying.findings import Finding
    from kstore.operations.verifying.verify import verify

    __version__: str

__all__ = [
    "AsyncBatch",
    "AsyncCursor",
    "AsyncJob",
    "AsyncLog",
    "AsyncLogStore",
    "AsyncQueue",
    "AsyncReadonlyLog",
    "AsyncReadonlyStore",
    "AsyncTable",
    "BackupError",
    "BackupResult",
    "Batch",
    "Broker",
    "ClosedError",
    "ConfigError",
    "CorruptRecordError",
    "Cursor",
    "CursorError",
    "DelayedJob",
    "DirectoryInUseError",
    "FailedJob",
    "Finding",
    "ForkedError",
    "ForwardError",
    "InvalidConfigError",
    "Job",
    "JobLostError",
    "KafkaError",
    "KafkaStorageError",
    "KstoreError",
    "Log",
    "LogStore",
    "LogTruncatedError",
    "ManualClock",
    "Message",
    "MessageTooLargeError",
    "NoSuchRecordError",
    "OffsetConflictError",
    "OffsetOutOfRangeError",
    "Pending",
    "Queue",
    "QueueCounts",
    "QueueError",
    "ReadonlyLog",
    "ReadonlyStore",
    "Record",
    "RecordBatch",
    "ReentrantCallError",
    "RestoreResult",
    "Scan",
    "SharedLog",
    "Table",
    "TopicAlreadyExistsError",
    "UnknownTopicOrPartitionError",
    "backup",
    "forward",
    "restore",
    "verify",
]

# Public name -> the module that defines it. All others are in kstore.errors.
_MODULES = {
    "AsyncBatch": "kstore.embedded.aio.log",
    "AsyncCursor": "kstore.embedded.aio.cursor",
    "AsyncJob": "kstore.embedded.aio.queue",
    "AsyncLog": "kstore.embedded.aio.log",
    "AsyncLogStore": "kstore.embedded.aio.store",
    "AsyncQueue": "kstore.embedded.aio.queue",
    "AsyncReadonlyLog": "kstore.embedded.aio.log",
    "AsyncReadonlyStore": "kstore.embedded.aio.store",
    "AsyncTable": "kstore.embedded.aio.table",
    "BackupResult": "kstore.operations.backups.building",
    "Batch": "kstore.embedded.batch",
    "Broker": "kstore.embedded.broker",
    "Cursor": "kstore.embedded.reading.cursor",
    "DelayedJob": "kstore.embedded.queues.counting",
    "FailedJob": "kstore.embedded.queues.queue",
    "Finding": "kstore.operations.verifying.findings",
    "Job": "kstore.embedded.queues.queue",
    "Log": "kstore.embedded.log",
    "LogStore": "kstore.embedded.store",
    "ManualClock": "kstore.clock",
    "Message": "kstore.embedded.message",
    "Pending": "kstore.embedded.batch",
    "Queue": "kstore.embedded.queues.queue",
    "QueueCounts": "kstore.embedded.queues.counting",
    "ReadonlyLog": "kstore.embedded.readonly.log",
    "ReadonlyStore": "kstore.embedded.readonly.store",
    "Record": "kstore._native.batches.record",
    "RecordBatch": "kstore._native.batches.batch",
    "RestoreResult": "kstore.operations.backups.points.restore",
    "Scan": "kstore.embedded.reading.views.scan",
    "SharedLog": "kstore.embedded.shared.log",
    "Table": "kstore.embedded.reading.views.table",
    "backup": "kstore.operations.backups.backup",
    "forward": "kstore.operations.forwarding.forward",
    "restore": "kstore.operations.backups.points.restore",
    "verify": "kstore.operations.verifying.verify",
}


def __getattr__(name: str) -> object:
    """A name of `__all__`, or the version, loaded when it is first used (PEP 562)."""
    if name == "__version__":
        value: object = _read_version()
    elif name in __all__:
        _load(module := _MODULES.get(name, "kstore.errors"))
        value = getattr(_modules[module], name)
    else:
        raise AttributeError(f"module 'kstore' has no attribute {name!r}")
    globals()[name] = value
    return value


def _read_version() -> str:
    try:
        from kstore._version import __version__ as version  # written by setup.py
    except ImportError:
        return "0+unknown"  # a source directory that was never built
    return version


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__, "__version__"})
