"""Subscribed topics of a consumer, read from the metadata that it joins with.

The coordinator needs the topics, because their offsets do not expire while a consumer is subscribed to them. Every
version of the consumer protocol begins like version 0, with the topics and the user data
(ConsumerProtocol.deserializeSubscription; GroupMetadata.computeSubscribedTopics).
"""

from kstore._native.codec import wire
from kstore.errors import InvalidRequestError
from kstore.protocol.messages.consumer_protocol import ConsumerProtocolSubscription

CONSUMER_PROTOCOL_TYPE = "consumer"
VERSION_BYTES = 2


def subscribed_topics(metadata: bytes) -> frozenset[str]:
    """The topics in a consumer's encoded subscription. Raises ValueError for bytes that are not a subscription."""
    if len(metadata) < VERSION_BYTES or int.from_bytes(metadata[:VERSION_BYTES], signed=True) < 0:
        raise ValueError(f"a subscription that begins with {metadata[:VERSION_BYTES]!r}")
    try:
        head = wire.decode(ConsumerProtocolSubscription.program(0), metadata, VERSION_BYTES, len(metadata))
    except InvalidRequestError as error:
        raise ValueError(str(error)) from None
    return frozenset(head.topics)
