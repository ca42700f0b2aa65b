"""kstore's exceptions, with one class for each of Kafka's error codes that kstore returns.

An exception is raised where the fault is found, with the facts in its message. The request handler returns its `code`.
Kafka's clients retry after errors that are `retriable` (Errors.java and the exceptions that it names).

Import all errors from this package. Those that a log never needs are defined in `broker`, which is loaded on first use,
because creating its classes would slow down the start of each program that uses the library.

In dependency order: broker.
"""

from collections.abc import Callable, Sequence
from functools import cache, partial
from importlib import import_module
from typing import TYPE_CHECKING, ClassVar

if TYPE_CHECKING:
    from kstore.errors.broker import *  # noqa: F403


class KstoreError(Exception):
    """The base class of all exceptions that kstore raises deliberately."""


class ConfigError(KstoreError):
    """The configuration is invalid. The message names the key, where it was set, and the expected value."""


class DirectoryInUseError(ConfigError):
    """Another process is using the directory, or this process already has it open."""

    pid: int | None = None
    """The id of the process that is using the directory, or None if it is unknown."""


class ClosedError(KstoreError):
    """The log, store, batch or broker is closed."""


class FrozenThreadError(ClosedError):
    """The program ends, and a call would have to wait for a thread that Python has stopped."""

    def __init__(self, message: str = "the program is exiting, and another thread has stopped within a call") -> None:
        super().__init__(message)


class ForkedError(ClosedError):
    """A forked child process has used a log, store, batch or broker that only its parent can use."""


class ReentrantCallError(KstoreError):
    """A log was called from within one of its own calls, for example by a logging handler."""


class OffsetConflictError(KstoreError):
    """Nothing was appended, because another writer changed the log or the key first."""

    def __init__(self, message: str, *, expected: int, actual: int) -> None:
        super().__init__(message)
        self.expected = expected
        """The end offset that the append expected. For `Table.put`, it is the offset of the record in `replaces`, or
        -1 if the key was expected to be absent."""
        self.actual = actual
        """The actual end offset of the log. For `Table.put`, it is the offset of the key's latest record, or -1 if
        the key is absent."""

    def __reduce__(self) -> tuple[object, ...]:
        return partial(type(self), expected=self.expected, actual=self.actual), self.args


class CorruptIndexError(KstoreError):
    """An invalid index. It is rebuilt from the log."""


class DiskWaitError(KstoreError):
    """An append or a truncation needs an fsync or a read first, and may not wait for it. This is no fault.

    No record was written. Run the job of `PartitionLog.begin_sync` in a thread, and try again.
    """


class NotCachedError(KstoreError):
    """The data is not in the page cache, and reading it would wait for the disk. This is no fault.

    Call `warmup` in a thread that may wait. It reads the data into the page cache and raises the same errors as a read.
    """

    warmup: Callable[[], object] | None = None


class KafkaError(KstoreError):
    """An error that has a code in Kafka's protocol, so that a broker can send it to a client. If the response has a
    field for a message, that field contains `str(error)`.

    You can import the subclasses that this page does not list, such as InvalidRecordError and InvalidTopicError, from
    `kstore.errors`.
    """

    code: ClassVar[int] = -1
    """The error code in Kafka's protocol. The default, -1, is UNKNOWN_SERVER_ERROR."""
    retriable: ClassVar[bool] = False
    """True if Kafka's clients retry a request after this error."""


NONE = 0


class RetriableError(KafkaError):
    retriable = True


class OffsetOutOfRangeError(KafkaError):
    """The offset is outside the range that the log contains."""

    code = 1


class LogTruncatedError(OffsetOutOfRangeError):
    """The log was truncated below the position of a reader. Records from `offset` on may have been replaced."""

    def __init__(self, message: str, *, offset: int) -> None:
        super().__init__(message)
        self.offset = offset
        """The offset from which the reader can continue."""

    def __reduce__(self) -> tuple[object, ...]:
        return partial(type(self), offset=self.offset), self.args


class NoSuchRecordError(OffsetOutOfRangeError, IndexError):
    """`log[offset]` found no record. The record was deleted, was removed by compaction or is not written yet, or the
    offset holds a transaction marker.
    """


class CursorError(KstoreError):
    """A cursor cannot continue without skipping records, or its file is damaged. The message says how to reset it."""


class QueueError(KstoreError):
    """A queue cannot continue without skipping jobs, or its file is not a queue file. The message says what to do."""


class BackupError(KstoreError):
    """A backup was refused or has failed, and the message says why. The previous backup is unchanged."""


class JobLostError(KstoreError):
    """The worker no longer holds the job, so another worker may run it too."""


class CorruptRecordError(RetriableError):
    """Data does not match its checksum or its lengths.

    An append refuses such data, and the library verifies the records that it returns. If a batch is damaged after it
    was stored, a broker sends it as it is until it has found the damage, and relies on clients to verify it
    (`check.crcs`).
    """

    code = 2
    offset: int | None = None
    """The offset of the damaged batch, or None if it is unknown."""
    position: int | None = None
    """The byte position of the damaged batch in its file or buffer, or None if it is unknown."""


class DecompressionError(CorruptRecordError):
    """The codec cannot decompress the records. The code is not CORRUPT_MESSAGE, because a producer would retry it for
    ever. Kafka returns the same final error."""

    code = -1
    retriable = False


class DecompressionLimitError(CorruptRecordError):
    """The records decompress to more bytes than the caller allows."""


class UnknownTopicOrPartitionError(RetriableError):
    """The store or the broker has no such topic or partition."""

    code = 3


class NotLeaderOrFollowerError(RetriableError):
    code = 6


class MessageTooLargeError(KafkaError):
    """A batch is larger than `max.message.bytes`."""

    code = 10


class InvalidTopicError(KafkaError):
    code = 17


class RecordListTooLargeError(KafkaError):
    """The batch is larger than a segment."""

    code = 18


class NotEnoughReplicasError(RetriableError):
    code = 19


class InvalidTimestampError(KafkaError):
    code = 32
    record_errors: Sequence[tuple[int, str]] = ()  # index in the batch and message of each bad record (KIP-467)


class UnsupportedVersionError(KafkaError):
    code = 35


class TopicAlreadyExistsError(KafkaError):
    """A topic with this name already exists."""

    code = 36


class InvalidPartitionsError(KafkaError):
    code = 37


class InvalidConfigError(KafkaError):
    """An option is unknown, or its value is invalid. The message says what is expected."""

    code = 40


class InvalidRequestError(KafkaError):
    code = 42


class UnsupportedForMessageFormatError(KafkaError):
    code = 43
    position: int | None = None  # of the batch, in its file or buffer


class PolicyViolationError(KafkaError):
    code = 44


class OutOfOrderSequenceError(KafkaError):
    code = 45


class InvalidProducerEpochError(KafkaError):
    code = 47


class InvalidTxnStateError(KafkaError):
    code = 48


class TransactionCoordinatorFencedError(KafkaError):
    code = 52


class KafkaStorageError(RetriableError):
    """The disk is full or has failed, or the log directory is offline."""

    code = 56


class LogDirNotFoundError(KafkaError):
    code = 57


class FencedLeaderEpochError(RetriableError):
    code = 74


class UnknownLeaderEpochError(RetriableError):
    code = 75


class UnsupportedCompressionTypeError(KafkaError):
    code = 76


class OffsetNotAvailableError(RetriableError):
    code = 78


class InvalidRecordError(KafkaError):
    """The record or batch is undamaged, but violates a rule of its partition."""

    code = 87
    record_index: int | None = None  # in its batch, if one record is the reason
    record_errors: Sequence[tuple[int, str]] = ()  # index in the batch and message of each bad record (KIP-467)


class InvalidProduceError(InvalidRecordError):
    """The records of a produce request are not exactly one batch of format 2. The request is refused before it reaches
    the partition."""


class InconsistentTopicIdError(RetriableError):
    code = 103


class InvalidRecordStateError(KafkaError):
    """The sender of an acknowledgement does not hold the record."""

    code = 121


@cache
def _all_errors() -> dict[str, type[KstoreError]]:
    # `late_imports.load` could deadlock here, because other modules get here while they are being imported.
    names = globals() | vars(import_module("kstore.errors.broker"))
    return {name: kind for name, kind in names.items() if isinstance(kind, type) and issubclass(kind, KstoreError)}


def error_of(code: int, message: str) -> KafkaError:
    """The error with this code, for a response of another broker. Some classes are reached only in this way."""
    from kstore.errors.broker import UnknownServerError

    for kind in _all_errors().values():
        if issubclass(kind, KafkaError) and vars(kind).get("code") == code:
            return kind(message)
    return UnknownServerError(f"error {code}: {message}")


def __dir__() -> list[str]:
    return sorted({*globals(), *_all_errors()})


if not TYPE_CHECKING:  # Hidden from type checkers, which would otherwise accept any name.

    def __getattr__(name: str) -> object:
        if name == "__all__":
            return [*_all_errors(), "NONE", "error_of"]
        if name.startswith("_") or name not in _all_errors():
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return _all_errors()[name]
