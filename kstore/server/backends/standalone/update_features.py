"""UpdateFeatures

API 57, versions 0-2
KIP-584, KIP-778 kinds of updates (1), KIP-1022 one error for all (2)
Kafka: FeatureControlManager.updateFeatures, KafkaController.processFeatureUpdates, UpdateFeaturesRequest.json

All updates of a request are made, or none.
"""

import logging
from asyncio.tasks import sleep

from kstore.cluster.image import GROUP_VERSION, METADATA_VERSION, SHARE_VERSION, TRANSACTION_VERSION, ClusterImage
from kstore.errors import InvalidUpdateVersionError, KafkaError
from kstore.protocol.messages.metadata_records import FeatureLevelRecord
from kstore.protocol.messages.update_features import UpdateFeaturesRequest, UpdateFeaturesResponse
from kstore.protocol.schema import Message
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.backends.standalone.backend import metadata_of
from kstore.server.backends.standalone.metadata_snapshot import write_snapshot
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_later

log = logging.getLogger(__name__)

UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE = 1, 2, 3

SNAPSHOT_CHECK_S = 0.1

# Kafka 3.9 does not know these. They can be lowered again.
KAFKA_4_FEATURES = (GROUP_VERSION, SHARE_VERSION, TRANSACTION_VERSION)
CHANGEABLE = (METADATA_VERSION, *KAFKA_4_FEATURES)


def handle(context: Context, request: Request) -> object:
    asked = UpdateFeaturesRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if denial := context.authorizer.denial(request, ALTER_CLUSTER):
        return respond(request, UpdateFeaturesResponse(error_code=denial.code, error_message=str(denial)))
    return respond_later(context, request, update(context, asked))


async def update(context: Context, asked: UpdateFeaturesRequest) -> UpdateFeaturesResponse:
    # A feature that is named twice has the level that was named last.
    updates = {update.feature: update for update in asked.feature_updates}

    def decide(image: ClusterImage) -> list[Message]:
        records: list[Message] = []
        for wanted in updates.values():
            if wanted.allow_downgrade:  # version 0
                wanted.upgrade_type = SAFE_DOWNGRADE
            check(context, wanted)
            if wanted.feature in CHANGEABLE and wanted.max_version_level != image.features.get(wanted.feature, 0):
                records.append(FeatureLevelRecord(name=wanted.feature, feature_level=wanted.max_version_level))
        return [] if asked.validate_only else records

    try:
        await context.topics.change(decide)
        for name in KAFKA_4_FEATURES:
            if name in updates and not asked.validate_only:
                await on_kafka_4_feature(context, name)
    except KafkaError as error:
        return UpdateFeaturesResponse(error_code=error.code, error_message=str(error))
    return UpdateFeaturesResponse(
        error_message=None,
        results=[
            UpdateFeaturesResponse.UpdatableFeatureResult(feature=feature, error_message=None) for feature in updates
        ],
    )


async def on_kafka_4_feature(context: Context, name: str) -> None:
    level = context.backend.features().finalized.get(name, 0)
    if level and not context.is_temporary:
        log.warning("Apache Kafka 3.9 does not start on this directory while %s is %d", name, level)
    if level < context.backend.features().supported[name].highest:
        # Write a snapshot to hide earlier levels of the feature. An older Kafka refuses them too, but reads only
        # what follows the last snapshot.
        while metadata_of(context).is_writing_snapshot:
            await sleep(SNAPSHOT_CHECK_S)
        await write_snapshot(metadata_of(context), context.clock)


def check(context: Context, wanted: UpdateFeaturesRequest.FeatureUpdateKey) -> None:
    """Raises InvalidUpdateVersionError for a level that the feature cannot have."""
    name, level = wanted.feature, wanted.max_version_level
    levels = context.backend.features().supported.get(name)
    current = context.backend.features().finalized.get(name, 0)
    if levels is None:
        raise InvalidUpdateVersionError(f"there is no feature {name!r}")
    if wanted.upgrade_type not in (UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE):
        raise InvalidUpdateVersionError(f"{name}: there is no upgrade type {wanted.upgrade_type}")
    if not levels.lowest <= level <= levels.highest:
        raise InvalidUpdateVersionError(f"{name}: level {level} is not in [{levels.lowest}, {levels.highest}]")
    if level < current and name not in KAFKA_4_FEATURES:
        raise InvalidUpdateVersionError(f"{name} is at level {current}, and is not lowered to {level}")
    if level != current and (level > current) != (wanted.upgrade_type == UPGRADE):
        direction = "an upgrade" if wanted.upgrade_type == UPGRADE else "a downgrade"
        raise InvalidUpdateVersionError(f"{name}: {direction} cannot change level {current} to {level}")
    if name not in CHANGEABLE and level != current:
        raise InvalidUpdateVersionError(f"{name} was set when the metadata log was created, and stays at {current}")
