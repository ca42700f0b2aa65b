"""The znode of the one broker that has left the cluster because of a hung disk (rule hang-leave)."""

import logging
from asyncio.tasks import sleep
from collections.abc import Callable

from kstore.cluster.zk import znodes
from kstore.cluster.zk.cluster_znodes import ClusterZnodes
from kstore.cluster.zk.session import RETRY_S, Create, Delete, OperationFailed, ZkSession
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import SessionLostError

rarely = RateLimitedLogger(logging.getLogger(__name__))


async def leave(session: ZkSession, broker_id: int, confirm: Callable[[], bool]) -> bool:
    """Creates the znode, and deletes the registration and /controller of this session in the same transaction.

    Returns False if another broker has the znode, or if `confirm`, which is called right before the transaction, does.
    A transaction without a response is repeated, and counts as done in any case, because the return repairs both
    outcomes. Raises SessionLostError if nothing was sent.
    """
    is_in_doubt = False
    while True:
        try:
            found = await session.get(znodes.STALLED)
            operations = await ClusterZnodes(session).own_removals(broker_id)
            if (found is not None and not session.owns(found)) or not confirm():
                return is_in_doubt
            if found is None:
                operations.append(Create(znodes.STALLED, str(broker_id).encode(), ephemeral=True))
            was_in_doubt, is_in_doubt = is_in_doubt, True
            return not operations or not isinstance(await session.multi(operations), OperationFailed) or was_in_doubt
        except SessionLostError as error:
            if not is_in_doubt:
                raise
            rarely.log(None, logging.WARNING, "hung disk: leaving the cluster failed, retrying: %s", error)
            await sleep(RETRY_S)


async def prepare_return(session: ZkSession, broker_id: int) -> bool:
    """Deletes the znode. Returns False if that has to be tried again. Raises SessionLostError.

    A registration that was in flight during `leave` is deleted too, because the controller confirms only a new one.
    """
    removals = await ClusterZnodes(session).own_removals(broker_id)
    if (found := await session.get(znodes.STALLED)) is not None and session.owns(found):
        removals.append(Delete(znodes.STALLED))
    return not removals or not isinstance(await session.multi(removals), OperationFailed)
