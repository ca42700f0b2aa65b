"""The message that a client gets with an error. Software reads it, so it begins with the words of Kafka 4.

    Topic 'orders' already exists. (kstore: topic 'orders' already exists)

The library and the commands show only the explanation in the parentheses, which is `str(error)`.
"""

from kstore import errors
from kstore.errors import KafkaError

SEPARATOR = " (kstore: "
# Kafka's words may quote a value of any length.
MAX_WORDS_LENGTH = 500

# By error code, the words that Kafka uses unless it has something more to say (Errors.java).
DEFAULT_WORDS = {
    errors.UnknownTopicOrPartitionError.code: "This server does not host this topic-partition.",
    errors.TopicAuthorizationError.code: "Topic authorization failed.",
    errors.GroupAuthorizationError.code: "Group authorization failed.",
    errors.ClusterAuthorizationError.code: "Cluster authorization failed.",
    errors.NotControllerError.code: "This is not the correct controller for this cluster.",
    errors.TransactionalIdAuthorizationError.code: "Transactional Id authorization failed.",
    errors.ReassignmentInProgressError.code: "A partition reassignment is in progress.",
    errors.NonEmptyGroupError.code: "The group is not empty.",
    errors.TopicDeletionDisabledError.code: "Topic deletion is disabled.",
    errors.PreferredLeaderNotAvailableError.code: "The preferred leader was not available.",
    errors.EligibleLeadersNotAvailableError.code: "Eligible topic partition leaders are not available.",
    errors.ElectionNotNeededError.code: "Leader election not needed for topic partition.",
    errors.NoReassignmentInProgressError.code: "No partition reassignment is in progress.",
    errors.UnknownTopicIdError.code: "This server does not host this topic ID.",
}


def worded[Error: KafkaError](error: Error, kafka_words: str | None) -> Error:
    """Returns `error`, with the message that Kafka sends in this case."""
    vars(error)["kafka_words"] = kafka_words
    return error


def words_of(error: Exception) -> str | None:
    return vars(error).get("kafka_words")


def client_message(error: KafkaError) -> str:
    words = words_of(error) or DEFAULT_WORDS.get(error.code)
    return str(error) if words is None else f"{words[:MAX_WORDS_LENGTH]}{SEPARATOR}{error})"


def own_words(message: str) -> str:
    """kstore's explanation in a broker's message, or the whole message if it has none."""
    _, separator, explanation = message.partition(SEPARATOR)
    return explanation.removesuffix(")") if separator else message
