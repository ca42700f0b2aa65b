"""A ZooKeeper ensemble as one object: the znodes of `kstore.testing`, with sessions that time out."""

from collections.abc import Callable

from kstore.testing.znodes.tree import TreeSession, ZnodeTree
from tests.sim.loop import NOBODY, SimLoop


class ZooKeeper(ZnodeTree):
    NAME = "zk"

    def __init__(self, loop: SimLoop) -> None:
        super().__init__()
        self._loop = loop
        self.is_up = True

    def open(self, owner: str, timeout_s: float) -> SimSession:
        session = SimSession(self.new_session_id(), owner, timeout_s)
        self.sessions[session.id] = session
        return session

    def connected(self, session: SimSession, notify: Callable[[str, str, str], None]) -> None:
        session.number += 1
        session.notify = notify

    def disconnected(self, session: SimSession, heard_s_ago: float = 0.0) -> None:
        """The session loses its connection and its watches. It expires unless the client reconnects in time."""
        self._unwatch(session)
        session.notify = None
        session.number += 1
        number = session.number

        def look() -> None:
            if session.number != number or session.is_over:
                return
            if self.is_up:
                self.expire(session)
            else:
                # Sessions do not expire while the ensemble is down, so the timeout starts again.
                self._loop.call_later(session.timeout_s, look, context=NOBODY)

        self._loop.call_later(max(session.timeout_s - heard_s_ago, 0.001), look, context=NOBODY)


class SimSession(TreeSession):
    def __init__(self, session_id: int, owner: str, timeout_s: float) -> None:
        super().__init__(session_id)
        self.owner = owner
        self.timeout_s = timeout_s
        # Increases at each connect and disconnect, which cancels a pending expiry.
        self.number = 0
