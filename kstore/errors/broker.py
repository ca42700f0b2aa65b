"""The exceptions that only brokers, controllers and their clients need. Import them from `kstore.errors`."""

from collections.abc import Mapping

from kstore.errors import KafkaError, KstoreError, RetriableError


class CorruptMetadataError(KstoreError):
    """Metadata in ZooKeeper cannot be parsed. It is not overwritten."""


class SessionLostError(KstoreError):
    """No response from ZooKeeper. The change may have happened or not."""


class BrokerUnreachableError(KstoreError):
    """No response from another broker. It may have processed the request or not."""


class UnknownServerError(KafkaError):
    """A violated invariant or an unexpected fault of the broker."""


class LeaderNotAvailableError(RetriableError):
    code = 5


class RequestTimedOutError(RetriableError):
    code = 7


class ReplicaNotAvailableError(RetriableError):
    code = 9


class OffsetMetadataTooLargeError(KafkaError):
    """The metadata of a committed offset is longer than offset.metadata.max.bytes."""

    code = 12


class CoordinatorLoadInProgressError(RetriableError):
    code = 14


class CoordinatorNotAvailableError(RetriableError):
    code = 15


class NotCoordinatorError(RetriableError):
    code = 16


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


class UnsupportedSaslMechanismError(KafkaError):
    code = 33


class IllegalSaslStateError(KafkaError):
    """A SASL request on a listener without SASL, or after the login."""

    code = 34


class InvalidReplicationFactorError(KafkaError):
    code = 38


class InvalidReplicaAssignmentError(KafkaError):
    code = 39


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


class DuplicateSequenceError(KafkaError):
    code = 46


class InvalidProducerIdMappingError(KafkaError):
    """No producer has been initialized with this transactional id."""

    code = 49


class InvalidTransactionTimeoutError(KafkaError):
    code = 50


class ConcurrentTransactionsError(RetriableError):
    """The previous step of the transaction is still being written. The producer retries."""

    code = 51


class TransactionalIdAuthorizationError(KafkaError):
    code = 53


class SecurityDisabledError(KafkaError):
    """A request about ACLs needs an authorizer, and none is configured."""

    code = 54


class OperationNotAttemptedError(KafkaError):
    """This part of the request was valid, but another part was not."""

    code = 55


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
