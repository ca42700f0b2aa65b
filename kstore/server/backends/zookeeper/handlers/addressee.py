"""Keeps a controller's request for another broker from being lost (rule stale-requests).

A controller takes each response for the delivery of its request, also an error. After a closed connection it looks the
name up again, and repeats the request.
"""

import logging

from kstore.cluster.zk.client_calls import zookeeper_call
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import KafkaError
from kstore.protocol.schema import Message
from kstore.server.backends.zookeeper.backend import member_of
from kstore.server.backends.zookeeper.cluster_member import ClusterMember
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, run_for

rarely = RateLimitedLogger(logging.getLogger(__name__))


def is_addressee(context: Context, broker_epoch: int) -> bool:
    return broker_epoch in (-1, member_of(context).broker_epoch)


def refuse(context: Context, request: Request, broker_epoch: int, stale: Message) -> object:
    """Responds with `stale` if the registration has ended, and otherwise closes the connection."""
    member = member_of(context)

    async def end() -> None:
        if not await _may_be_registered(member, broker_epoch):
            request.complete(respond(request, stale))
            return
        if member.is_registered:
            line = "a request of the controller is for another broker, whose name may lead here, broker_epoch=%d"
            rarely.log(None, logging.WARNING, line, broker_epoch)
        request.connection.close("the request is for another registration")

    run_for(context, request, end())
    return PENDING


async def _may_be_registered(member: ClusterMember, broker_epoch: int) -> bool:
    """A later epoch may also be this broker's own, whose response from ZooKeeper is still on its way."""
    if broker_epoch > member.broker_epoch:
        return True
    try:
        async with zookeeper_call():
            return any(each.epoch == broker_epoch for each in (await member.cluster_znodes.brokers()).values())
    except KafkaError:
        return True
