"""UpdateMetadata

API 6, version 8: what a controller at inter.broker.protocol.version 3.9 sends
KIP-380 broker epochs, KIP-516 topic ids
Kafka: KafkaApis.handleUpdateMetadataRequest, ZkMetadataCache.updateMetadata, UpdateMetadataRequest.json
"""

from kstore.errors import StaleBrokerEpochError, StaleControllerEpochError
from kstore.protocol.messages.update_metadata import UpdateMetadataRequest, UpdateMetadataResponse
from kstore.server.backends.zookeeper.backend import member_of
from kstore.server.backends.zookeeper.handlers.addressee import is_addressee, refuse
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = UpdateMetadataRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if not is_addressee(context, asked.broker_epoch):
        return refuse(
            context, request, asked.broker_epoch, UpdateMetadataResponse(error_code=StaleBrokerEpochError.code)
        )
    try:
        member_of(context).controller_request_handler.check_sender(asked)
    except (StaleControllerEpochError, StaleBrokerEpochError) as error:
        return respond(request, UpdateMetadataResponse(error_code=error.code))
    cluster = member_of(context)
    if context.backend.share_version:
        # Each broker may write dead letters, also without ZooKeeper. The creation of a topic has no notification.
        new = (each.topic_name for each in asked.topic_states if each.topic_id not in cluster.image.topic_names)
        if names := [name for name in new if name.startswith(context.config.errors_deadletterqueue_topic_name_prefix)]:
            context.start_task(cluster.config_listener.read_topics(names))
    cluster.controller_request_handler.apply_update_metadata(asked)
    cluster.first_metadata.on_update(has_topics=bool(cluster.image.topics))
    return respond(request, UpdateMetadataResponse())
