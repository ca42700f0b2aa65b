"""kstore's exceptions, with one class for each of Kafka's error codes that kstore returns.

An exception is raised where the fault is found, with the facts in its message. The request handler returns its `code`.
Kafka's clients retry after errors that are `retriable` (Errors.java and the exceptions that it names).

In dependency order: disk_full, frames, kafka_words, names.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import ClassVar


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


class CorruptMetadataError(KstoreError):
    """Metadata in ZooKeeper cannot be parsed. It is not overwritten."""


class SessionLostError(KstoreError):
    """No response from ZooKeeper. The change may have happened or not."""


class BrokerUnreachableError(KstoreError):
    """No response from another broker. It may have processed the request or not."""


class CorruptIndexError(KstoreError):
    """An invalid index. It is rebuilt from the log."""


class DiskWaitError(KstoreError):
    """An append or a truncation needs an fsync or a read first, and may not wait for it. This is no fault.

    No record was written. Run a flush job of `Scope.BLOCKING_FILES` in a thread, and try again.
    """


class NotCachedError(KstoreError):
    """The data is not in the page cache, and reading it would wait for the disk. This is no fault.

    Call `warmup` in a thread that may wait. It reads the data into the page cache and raises the same errors as a read.
    """

    warmup: Callable[[], object] | None = None


class KafkaError(KstoreError):
    """An error that has a code in Kafka's protocol, so that a broker can send it to a client. If the response has a
    field for a message, that field contains `str(error)`, after Kafka's own words for an ordinary mistake.

    You can import the subclasses that this page does not list, such as InvalidRecordError and InvalidTopicError, from
    `kstore.errors`.
    """

    code: ClassVar[int] = -1
    """The error code in Kafka's protocol. The default, -1, is UNKNOWN_SERVER_ERROR."""
    retriable: ClassVar[bool] = False
    """True if Kafka's clients retry a request after this error."""


NONE = 0


class UnknownServerError(KafkaError):
    """A violated invariant or an unexpected fault of the broker."""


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

    # For a forwarder, which gives other advice: the message without its advice, and the offset at which to continue.
    _obstacle: tuple[str, int] | None = None


class QueueError(KstoreError):
    """A queue cannot continue without skipping jobs, or its file is not a queue file. The message says what to do."""


class BackupError(KstoreError):
    """A backup was refused or has failed, and the message says why. The previous backup is unchanged."""


class ForwardError(KstoreError):
    """A forwarder has stopped, for example because it would skip or repeat records. The message says what to do."""


class JobLostError(KstoreError):
    """The worker no longer holds the job, so another worker may run it too."""


class CorruptRecordError(RetriableError):
    """Data does not match its checksum or its lengths.

    An append refuses such data, and the library verifies the records that it returns. A broker verifies those
    that it reads from the disk for a consumer.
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


class LeaderNotAvailableError(RetriableError):
    code = 5


class NotLeaderOrFollowerError(RetriableError):
    code = 6


class RequestTimedOutError(RetriableError):
    code = 7


class ReplicaNotAvailableError(RetriableError):
    code = 9


class MessageTooLargeError(KafkaError):
    """A batch is larger than `max.message.bytes`."""

    code = 10


class OffsetMetadataTooLargeError(KafkaError):
    """The metadata of a committed offset is longer than offset.metadata.max.bytes."""

    code = 12


class CoordinatorLoadInProgressError(RetriableError):
    code = 14


class CoordinatorNotAvailableError(RetriableError):
    code = 15


class NotCoordinatorError(RetriableError):
    code = 16


class InvalidTopicError(KafkaError):
    code = 17


class RecordListTooLargeError(KafkaError):
    """The batch is larger than a segment."""

    code = 18


class NotEnoughReplicasError(RetriableError):
    code = 19


class NotEnoughReplicasAfterAppendError(RetriableError):
    code = 20


class InvalidRequiredAcksError(KafkaError):
    code = 21


class IllegalGenerationError(KafkaError):
    code = 22


class InconsistentGroupProtocolError(KafkaError):
    code = 23


class InvalidGroupIdError(KafkaError):
    code = 24


class UnknownMemberIdError(KafkaError):
    code = 25


class InvalidSessionTimeoutError(KafkaError):
    code = 26


class RebalanceInProgressError(KafkaError):
    code = 27


class InvalidCommitOffsetSizeError(KafkaError):
    """The records of a commit are larger than a batch of the offsets topic may be."""

    code = 28


class TopicAuthorizationError(KafkaError):
    code = 29


class GroupAuthorizationError(KafkaError):
    code = 30


class ClusterAuthorizationError(KafkaError):
    """A request between brokers that did not come from a broker."""

    code = 31


class InvalidTimestampError(KafkaError):
    code = 32
    record_errors: Sequence[tuple[int, str]] = ()  # index in the batch and message of each bad record (KIP-467)


class UnsupportedSaslMechanismError(KafkaError):
    code = 33


class IllegalSaslStateError(KafkaError):
    """A SASL request on a listener without SASL, or after the login."""

    code = 34


class UnsupportedVersionError(KafkaError):
    code = 35


class TopicAlreadyExistsError(KafkaError):
    """A topic with this name already exists."""

    code = 36


class InvalidPartitionsError(KafkaError):
    code = 37


class InvalidReplicationFactorError(KafkaError):
    code = 38


class InvalidReplicaAssignmentError(KafkaError):
    code = 39


class InvalidConfigError(KafkaError):
    """An option is unknown, or its value is invalid. The message says what is expected."""

    code = 40


class StaleControllerEpochError(KafkaError):
    """The request is from a controller that was replaced."""

    code = 11


class StaleBrokerEpochError(KafkaError):
    """The broker epoch of the request is from an earlier registration of the broker."""

    code = 77


class InvalidUpdateVersionError(KafkaError):
    code = 95


class IneligibleReplicaError(KafkaError):
    code = 107


class NotControllerError(RetriableError):
    code = 41


class PartlyRefusedError(KafkaError):
    """Some changes of a request were refused because of concurrent changes. The others succeeded."""

    def __init__(self, refusals: Mapping[str, KafkaError]) -> None:
        super().__init__("; ".join(map(str, refusals.values())))
        self.refusals = refusals


class InvalidRequestError(KafkaError):
    code = 42


class UnsupportedForMessageFormatError(KafkaError):
    code = 43
    position: int | None = None  # of the batch, in its file or buffer


class PolicyViolationError(KafkaError):
    code = 44


class OutOfOrderSequenceError(KafkaError):
    code = 45


class DuplicateSequenceError(KafkaError):
    code = 46


class InvalidProducerEpochError(KafkaError):
    code = 47


class InvalidTxnStateError(KafkaError):
    code = 48


class InvalidProducerIdMappingError(KafkaError):
    """No producer has been initialized with this transactional id."""

    code = 49


class InvalidTransactionTimeoutError(KafkaError):
    code = 50


class ConcurrentTransactionsError(RetriableError):
    """The previous step of the transaction is still being written. The producer retries."""

    code = 51


class TransactionCoordinatorFencedError(KafkaError):
    code = 52


class TransactionalIdAuthorizationError(KafkaError):
    code = 53


class SecurityDisabledError(KafkaError):
    """A request about ACLs needs an authorizer, and none is configured."""

    code = 54


class OperationNotAttemptedError(KafkaError):
    """This part of the request was valid, but another part was not."""

    code = 55


class KafkaStorageError(RetriableError):
    """The disk is full or has failed, or the log directory is offline."""

    code = 56


class LogDirNotFoundError(KafkaError):
    code = 57


class SaslAuthenticationError(KafkaError):
    """A failed login. The message never contains a password or a token."""

    code = 58


class UnknownProducerIdError(KafkaError):
    code = 59


class ReassignmentInProgressError(KafkaError):
    code = 60


class DelegationTokenAuthDisabledError(KafkaError):
    code = 61


class DelegationTokenRequestNotAllowedError(KafkaError):
    """Delegation tokens need an authenticated connection."""

    code = 64


class NonEmptyGroupError(KafkaError):
    code = 68


class GroupIdNotFoundError(KafkaError):
    code = 69


class FetchSessionIdNotFoundError(RetriableError):
    code = 70


class InvalidFetchSessionEpochError(RetriableError):
    code = 71


class TopicDeletionDisabledError(KafkaError):
    code = 73


class FencedLeaderEpochError(RetriableError):
    code = 74


class UnknownLeaderEpochError(RetriableError):
    code = 75


class UnsupportedCompressionTypeError(KafkaError):
    code = 76


class OffsetNotAvailableError(RetriableError):
    code = 78


class MemberIdRequiredError(KafkaError):
    """The member joined without an id. It has to join again with `member_id` (KIP-394)."""

    code = 79
    member_id: str = ""


class GroupMaxSizeReachedError(KafkaError):
    code = 81


class PreferredLeaderNotAvailableError(RetriableError):
    code = 80


class FencedInstanceIdError(KafkaError):
    """Another member has taken over the group.instance.id (KIP-345)."""

    code = 82


class EligibleLeadersNotAvailableError(RetriableError):
    code = 83


class ElectionNotNeededError(RetriableError):
    code = 84


class NoReassignmentInProgressError(KafkaError):
    code = 85


class GroupSubscribedToTopicError(KafkaError):
    code = 86


class InvalidRecordError(KafkaError):
    """The record or batch is undamaged, but violates a rule of its partition."""

    code = 87
    record_index: int | None = None  # in its batch, if one record is the reason
    record_errors: Sequence[tuple[int, str]] = ()  # index in the batch and message of each bad record (KIP-467)


class InvalidProduceError(InvalidRecordError):
    """The records of a produce request are not exactly one batch of format 2. The request is refused before it reaches
    the partition."""


class UnstableOffsetCommitError(RetriableError):
    """The commit of this offset is in an open transaction (KIP-447)."""

    code = 88


class ThrottlingQuotaExceededError(RetriableError):
    code = 89


class ProducerFencedError(KafkaError):
    """A newer producer with the same transactional id has taken over."""

    code = 90


class ResourceNotFoundError(KafkaError):
    code = 91


class DuplicateResourceError(KafkaError):
    code = 92


class UnacceptableCredentialError(KafkaError):
    code = 93


class UnknownTopicIdError(RetriableError):
    code = 100


class BrokerIdNotRegisteredError(KafkaError):
    code = 102


class InconsistentTopicIdError(RetriableError):
    code = 103


class TransactionalIdNotFoundError(KafkaError):
    code = 105


class FetchSessionTopicIdError(RetriableError):
    code = 106


class FencedMemberEpochError(KafkaError):
    """The member has to give up its partitions and join again."""

    code = 110


class UnreleasedInstanceIdError(KafkaError):
    code = 111


class UnsupportedAssignorError(KafkaError):
    code = 112


class StaleMemberEpochError(KafkaError):
    """The member repeats the request with the epoch of its next heartbeat."""

    code = 113


class MismatchedEndpointTypeError(KafkaError):
    code = 114


class UnsupportedEndpointTypeError(KafkaError):
    code = 115


class TransactionAbortableError(KafkaError):
    """The producer has to abort its transaction. It may start another one."""

    code = 120


class InvalidRecordStateError(KafkaError):
    """The sender of an acknowledgement does not hold the record."""

    code = 121


class ShareSessionNotFoundError(RetriableError):
    code = 122


class InvalidShareSessionEpochError(RetriableError):
    code = 123


class FencedStateEpochError(KafkaError):
    """The state of a share group's partition was reset since its leader has read it."""

    code = 124


class InvalidRegularExpressionError(KafkaError):
    code = 128


class RebootstrapRequiredError(KafkaError):
    """The client has reached another broker or cluster than it expected at this address."""

    code = 129


class ShareSessionLimitReachedError(RetriableError):
    code = 133


def error_of(code: int, message: str) -> KafkaError:
    """The error with this code, for a response of another broker. Some classes are reached only in this way."""
    for kind in list(globals().values()):
        if isinstance(kind, type) and issubclass(kind, KafkaError) and vars(kind).get("code") == code:
            return kind(message)
    return UnknownServerError(f"error {code}: {message}")
