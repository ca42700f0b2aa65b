"""A ZooKeeper ensemble as one object: the znodes of `kstore.testing`, with sessions that time out."""

from collections.abc import Callable

from kstore.testing.znodes.tree import Session, ZnodeTree
from tests.sim.loop import NOBODY, SimLoop


class ZooKeeper(ZnodeTree):
    NAME = "zk"

    def __init__(self, loop: SimLoop) -> None:
        super().__init__(now_ms=lambda: 0)
        self._loop = loop
        self.is_up = True

    def open(self, owner: str, timeout_s: float) -> "SimSession":
        session = SimSession(self.new_session_id(), owner, timeout_s)
        self.sessions[session.id] = session
        return session

    def connected(self, session: "SimSession", notify: Callable[[str, str, str], None]) -> None:
        session.number += 1
        session.notify = notify

    def disconnected(self, session: "SimSession", heard_s_ago: float = 0.0) -> None:
        """Nothing is heard of the session; it ends unless it is back in time. Its watches were the connection's."""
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
                # Nobody counts while the ensemble is away, and each session begins anew when it is back.
                self._loop.call_later(session.timeout_s, look, context=NOBODY)

        self._loop.call_later(max(session.timeout_s - heard_s_ago, 0.001), look, context=NOBODY)


class SimSession(Session):
    def __init__(self, session_id: int, owner: str, timeout_s: float) -> None:
        super().__init__(session_id)
        self.owner = owner
        self.timeout_s = timeout_s
        # Counts the connections, and the times without one.
        self.number = 0
