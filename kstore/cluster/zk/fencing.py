"""Writes of the controller. Each one checks the version of /controller_epoch in the same transaction (rule
controller-epoch)."""

from collections.abc import Sequence

from kstore.cluster.zk.session import Check, Operation, OperationFailed, Result, ZkSession
from kstore.cluster.zk.znodes import CONTROLLER_EPOCH, ControllerEpoch
from kstore.errors import NotControllerError


class ControllerMovedError(NotControllerError):
    """Another broker is the controller. The write did not happen, and this broker resigns."""


async def fenced_multi(
    session: ZkSession, controller_epoch: ControllerEpoch, operations: Sequence[Operation]
) -> list[Result] | OperationFailed:
    """`ZkSession.multi`, fenced by the epoch of this broker's election as the controller. Raises ControllerMovedError,
    SessionLostError."""
    done = await session.multi([Check(CONTROLLER_EPOCH, controller_epoch.version), *operations])
    if not isinstance(done, OperationFailed):
        return done[1:]
    if done.number == 0:
        raise ControllerMovedError("another controller has been elected")
    return OperationFailed(done.number - 1, done.reason)
