"""OffsetCommit

API 8, versions 0-10
KIP-211 no retention time any more (5), KIP-320 leader epochs (6), KIP-345 static members (7), KIP-848 topic ids (10)
Kafka: KafkaApis.handleOffsetCommitRequest, OffsetCommitRequest.json

Version 0, which kept offsets in ZooKeeper, is a commit without a member here, as version 1 is without one.
`offset_commit_core.pyx` has the steps of each request.
"""

from typing import override

from kstore._native.codec.wire import Program
from kstore.errors import KafkaError
from kstore.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from kstore.server.access.actions import READ_GROUP, READ_TOPIC
from kstore.server.access.grants import Grants
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.offset_commit_core import OffsetCommitCore


def create_handler(context: Context) -> OffsetCommitHandler:
    return OffsetCommitHandler(
        context,
        may_read_group=Grants(context.authorizer, READ_GROUP),
        may_read_topic=Grants(context.authorizer, READ_TOPIC),
    )


class OffsetCommitHandler(OffsetCommitCore):
    __slots__ = ()

    @override
    def compile(self, version: int) -> tuple[Program, Program]:
        return OffsetCommitRequest.program(version), OffsetCommitResponse.program(version)

    @override
    def find_denials(self, request: Request, asked: OffsetCommitRequest) -> dict[str, KafkaError]:
        authorizer, names = self.context.authorizer, [topic.name for topic in asked.topics]
        if denial := authorizer.denial(request, READ_GROUP, asked.group_id):
            return dict.fromkeys(names, denial)
        return authorizer.denials(request, READ_TOPIC, (name for name in names if name is not None))
