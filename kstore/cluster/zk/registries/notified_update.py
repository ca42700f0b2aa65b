"""Changes a znode that every broker may change, and notifies all brokers in the same transaction."""

from collections.abc import Callable

from kstore.cluster.zk.session import Create, Delete, Operation, OperationFailed, SetData, ZkSession
from kstore.errors import InvalidRequestError, RequestTimedOutError

MAX_TRIES = 20
# ZooKeeper closes the connection after a request above jute.maxbuffer, which is 1 MB by default.
MAX_REQUEST_BYTES = 1_000_000


async def update_and_notify(
    session: ZkSession, path: str, change: Callable[[bytes], bytes | None], notification: Create
) -> None:
    """Updates a znode and creates its notification in one transaction.

    `change` gets the data (empty without a znode), and returns the new data, or None to delete the znode. It is
    called again if another writer was first (rule compare-and-set). Raises KafkaError, SessionLostError."""
    for _ in range(MAX_TRIES):
        znode = await session.get(path)
        data = change(znode.data if znode and znode.data else b"")
        if data == (znode.data if znode else None):
            return
        size = len(path.encode()) + len(data or b"") + len(notification.data)
        if size > MAX_REQUEST_BYTES:
            raise InvalidRequestError(f"znode {path[:100]}: {size} bytes are more than {MAX_REQUEST_BYTES}")
        write: Operation
        if znode is None:
            write = Create(path, data or b"")
        else:
            write = Delete(path, znode.version) if data is None else SetData(path, data, znode.version)
        done = await session.multi([write, notification])
        if not isinstance(done, OperationFailed):
            return
        if done.reason == "no_node" and isinstance(failed := (write, notification)[done.number], Create):
            await session.create(failed.path.rpartition("/")[0])
    raise RequestTimedOutError(f"znode {path[:100]} was changed by others {MAX_TRIES} times")
