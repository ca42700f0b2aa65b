"""The messages for a request that a broker has refused or not answered."""

from typing import Protocol

from kstore import errors
from kstore.cli.terminal.errors import CommandError
from kstore.errors.kafka_words import own_words
from kstore.errors.names import ERROR_CODES, error_codes, error_name

NO_SUCH_TOPIC = "there is no such topic; `kstore topics list` shows all topics"
NO_SUCH_GROUP = "there is no such group; `kstore groups list` shows all groups"
UNKNOWN_TOPIC = errors.UnknownTopicOrPartitionError.code
NOT_CONTROLLER = errors.NotControllerError.code
DENIALS = (
    errors.TopicAuthorizationError.code,
    errors.GroupAuthorizationError.code,
    errors.ClusterAuthorizationError.code,
)
# A refused record is not among these, because its leader may not know the topic's new settings yet.
PERMANENT = error_codes(
    "INVALID_COMMIT_OFFSET_SIZE",
    "INVALID_CONFIG",
    "INVALID_GROUP_ID",
    "INVALID_TOPIC_EXCEPTION",
    "NON_EMPTY_GROUP",
    "OFFSET_METADATA_TOO_LARGE",
    "POLICY_VIOLATION",
    "UNSUPPORTED_VERSION",
)
NO_COORDINATOR = error_codes("COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR")
UNCONFIRMED = error_codes("REQUEST_TIMED_OUT", "NOT_ENOUGH_REPLICAS_AFTER_APPEND")
# Messages for error codes without one in the response (Errors.java).
REASONS = {
    UNKNOWN_TOPIC: "there is no such partition",
    errors.RequestTimedOutError.code: "no result within --timeout; the change may still happen",
    errors.InvalidTopicError.code: "invalid topic name",
    errors.TopicAuthorizationError.code: "not authorized",
    errors.GroupAuthorizationError.code: "not authorized",
    ERROR_CODES["TRANSACTIONAL_ID_AUTHORIZATION_FAILED"]: "not authorized",
    errors.ClusterAuthorizationError.code: "not authorized",
    errors.InvalidReplicaAssignmentError.code: "invalid replica assignment",
    **dict.fromkeys(NO_COORDINATOR, "no coordinator is ready; see `kstore cluster status`"),
    NOT_CONTROLLER: "the broker is not the controller",
    errors.ReassignmentInProgressError.code: "a reassignment is in progress",
    errors.PreferredLeaderNotAvailableError.code: "its preferred replica is not live or not in sync",
    errors.EligibleLeadersNotAvailableError.code: "no live replica may become the leader",
    errors.ElectionNotNeededError.code: "no election is needed",
    errors.NoReassignmentInProgressError.code: "no reassignment is in progress",
}


class PermanentError(CommandError):
    """It is no use to try again until a person has changed something."""


class TimedOutError(CommandError):
    """The change is not confirmed, but may still happen."""


class DeniedError(PermanentError):
    """The client lacks a permission."""


class NoSuchTopicError(CommandError):
    """The broker that was asked does not know the topic."""


def reason(code: int, message: str | None) -> str:
    known, message = REASONS.get(code), message and own_words(message)
    if known and message and message.lower().rstrip(".") != known:
        return f"{known} ({message})"
    return known or message or error_name(code)


def refusal(code: int, message: str | None = None, subject: str | None = None) -> CommandError:
    kind = DeniedError if code in DENIALS else PermanentError if code in PERMANENT else CommandError
    kind = TimedOutError if code in UNCONFIRMED else kind
    return kind(f"{subject}: {reason(code, message)}" if subject else reason(code, message))


class HasError(Protocol):
    @property
    def error_code(self) -> int: ...
    @property
    def error_message(self) -> str | None: ...


def raise_if_refused(*results: HasError) -> None:
    """Raises CommandError for the first of these parts of a response that has an error."""
    for result in results:
        if result.error_code:
            raise refusal(result.error_code, result.error_message)


def raise_if_topic_refused(topic: str, result: HasError) -> None:
    if result.error_code == UNKNOWN_TOPIC:
        raise NoSuchTopicError(f"{topic}: {NO_SUCH_TOPIC}")
    if result.error_code:
        raise refusal(result.error_code, result.error_message, topic)


def security_hint(bootstrap: str) -> str | None:
    from kstore.cli.clients.diagnosis import missing_security

    return missing_security(bootstrap)


def no_broker_text(bootstrap: str, reason: str | None, *, has_security: bool) -> str:
    if not has_security and (hint := security_hint(bootstrap)):
        return hint
    detail = f" ({reason})" if reason else ""
    is_absent = reason is not None and "refused" in reason.lower()
    advice = (
        "start one there"
        if is_absent
        else "if one is running there, its disk may be hung, so check that before you restart it"
    )
    return f"no broker answers at {bootstrap}{detail}: {advice}, or give another address with --bootstrap-server"
