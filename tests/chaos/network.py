"""A network between local processes that can be cut. Each connection passes a relay that knows both its ends.

    with Network(pids=lambda: {"1": 4711, "2": 4712}) as network:
        port = network.door("2", 9092)            # this port relays to port 9092 of 2
        network.cut("1", "2")                     # nothing passes between them, either way; nothing is refused
        network.cut_one_way("1", "2")             # bytes from 1 do not reach 2
        network.reset("1", "2")                   # connections are reset, and new ones refused
        network.strand("1", "2")                  # the open connections fall silent for ever; new ones work
        network.slow("1", "2", 0.1)               # a delay of 0.1 s in each direction
        network.heal()

Blocked bytes wait, and are delivered when the network is healed. So old requests can arrive late, as after packet loss.
The relay finds the source of a connection from the owner of its socket (/proc), so that one port serves all sources.
"""

import asyncio
import contextlib
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from types import TracebackType
from typing import NamedTuple, Self

import uvloop

from tests.judge.java import free_port

CHUNK = 256 * 1024
HOST = "127.0.0.1"


class Way:
    """The state of one direction between two processes. Only the loop's thread may access it."""

    def __init__(self) -> None:
        self.delay_s = 0.0
        self.refuses = False
        self.is_open = asyncio.Event()
        self.is_open.set()


class Watcher:
    """Observes the bytes of one connection."""

    def on_request(self, data: bytes) -> None:
        pass

    def on_response(self, data: bytes) -> None:
        pass

    def on_target_closed(self) -> None:
        pass


class Carried(NamedTuple):
    """An open connection that the network relays."""

    source: str
    target: str
    writers: tuple[asyncio.StreamWriter, ...]
    pumps: asyncio.Future[object]


class Network:
    def __init__(self, pids: Callable[[], Mapping[str, int]]) -> None:
        """`pids` returns the name and the pid of each process that can be the source of a connection."""
        self._pids = pids
        self._ways: dict[tuple[str, str], Way] = {}
        self._carried: list[Carried] = []
        self._stranded: list[tuple[asyncio.StreamWriter, ...]] = []
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self._loop = uvloop.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="network", daemon=True)
        self._thread.start()

    # --- interface for tests ---

    def door(self, target: str, port: int, *, source: str | None = None, watch: Callable[[], Watcher] = Watcher) -> int:
        """Opens and returns a port that relays to `port`, on which `target` listens.

        With `source`, all connections count as coming from it. `watch` creates a watcher for each connection.
        """

        async def open_door(entry: int) -> None:
            async def accepted(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                task = asyncio.current_task()
                assert task is not None
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
                with contextlib.suppress(OSError):
                    await self._accepted(reader, writer, entry, target, port, source, watch)

            self._servers.append(await asyncio.start_server(accepted, HOST, entry, limit=CHUNK))

        for _ in range(20):
            entry = free_port()
            with contextlib.suppress(OSError):  # another process took the port first
                asyncio.run_coroutine_threadsafe(open_door(entry), self._loop).result(10)
                return entry
        raise AssertionError("no port for a door")

    def cut(self, one: str, other: str) -> None:
        self.cut_one_way(one, other)
        self.cut_one_way(other, one)

    def cut_one_way(self, source: str, target: str) -> None:
        self._do(lambda: self._way(source, target).is_open.clear())

    def reset(self, one: str, other: str) -> None:
        def tear() -> None:
            for each in ((one, other), (other, one)):
                self._way(*each).refuses = True
            for carried in list(self._carried):
                if {carried.source, carried.target} == {one, other}:
                    abort(carried.writers)

        self._do(tear)

    def refuse(self, source: str, target: str) -> None:
        """Refuses new connections. The open ones continue, as after a certificate has expired."""
        self._do(lambda: setattr(self._way(source, target), "refuses", True))

    def strand(self, source: str, target: str) -> None:
        """The peer of the open connections is switched off, and another machine takes the new ones."""

        def fall_silent() -> None:
            for carried in self._carried:
                if (carried.source, carried.target) == (source, target):
                    self._stranded.append(carried.writers)
                    carried.pumps.cancel()

        self._do(fall_silent)

    def slow(self, one: str, other: str, delay_s: float) -> None:
        def change() -> None:
            self._way(one, other).delay_s = self._way(other, one).delay_s = delay_s

        self._do(change)

    def heal(self, one: str | None = None, other: str | None = None) -> None:
        """Removes the faults between two processes, or all faults if none is given."""

        def mend() -> None:
            for (source, target), way in self._ways.items():
                if one is None or {source, target} == {one, other}:
                    way.refuses, way.delay_s = False, 0.0
                    way.is_open.set()

        self._do(mend)

    def connections(self, source: str, target: str) -> int:
        """The number of open connections from `source` to `target`."""
        found: list[int] = []
        self._do(lambda: found.append(sum((each.source, each.target) == (source, target) for each in self._carried)))
        return found[0]

    def close(self) -> None:
        if self._loop.is_closed():
            return

        async def end() -> None:
            for server in self._servers:
                server.close()
            for writers in [*(carried.writers for carried in self._carried), *self._stranded]:
                abort(writers)
            for task in list(self._tasks):
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)

        asyncio.run_coroutine_threadsafe(end(), self._loop).result(10)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(10)
        self._loop.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # --- the relay ---

    def _do(self, change: Callable[[], object]) -> None:
        """Runs `change` on the loop's thread, and waits for it."""

        async def run() -> None:
            change()

        asyncio.run_coroutine_threadsafe(run(), self._loop).result(10)

    def _way(self, source: str, target: str) -> Way:
        return self._ways.setdefault((source, target), Way())

    async def _accepted(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        entry: int,
        target: str,
        port: int,
        source: str | None,
        watch: Callable[[], Watcher],
    ) -> None:
        peer = writer.get_extra_info("peername")
        if peer is not None:
            source = source or owner_of(peer[1], entry, self._pids())
        if peer is None or source is None:  # the client is gone or unknown
            abort([writer])
            return
        there, back = self._way(source, target), self._way(target, source)
        try:
            await there.is_open.wait()
            if there.refuses:
                raise ConnectionRefusedError
            far_reader, far_writer = await asyncio.open_connection(HOST, port, limit=CHUNK)
        except OSError:
            abort([writer])
            return
        except asyncio.CancelledError:
            abort([writer])
            raise
        watcher = watch()
        pumps = asyncio.gather(
            pump(reader, far_writer, there, watcher.on_request),
            pump_back(far_reader, far_writer, writer, back, watcher),
        )
        carried = Carried(source, target, (writer, far_writer), pumps)
        self._carried.append(carried)
        try:
            await pumps
        except asyncio.CancelledError:
            if carried.writers not in self._stranded:
                raise
        finally:
            if carried.writers not in self._stranded:
                abort(carried.writers)
            self._carried.remove(carried)


async def pump(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, way: Way, on_data: Callable[[bytes], None]
) -> None:
    """Copies bytes until one side closes. A cut link also delays the close."""
    try:
        while data := await reader.read(CHUNK):
            on_data(data)
            if way.delay_s:
                await asyncio.sleep(way.delay_s)
            await way.is_open.wait()
            if writer.transport.is_closing():  # reset meanwhile
                return
            writer.write(data)
            await writer.drain()
        await way.is_open.wait()
    except OSError:
        await way.is_open.wait()
    with contextlib.suppress(OSError):
        writer.close()


async def pump_back(
    far_reader: asyncio.StreamReader,
    far_writer: asyncio.StreamWriter,
    writer: asyncio.StreamWriter,
    way: Way,
    watcher: Watcher,
) -> None:
    """Copies the responses. The watcher is told of a close only if the target has closed, not the relay."""
    await pump(far_reader, writer, way, watcher.on_response)
    if far_reader.exception() is not None or (far_reader.at_eof() and not far_writer.is_closing()):
        watcher.on_target_closed()


def abort(writers: tuple[asyncio.StreamWriter, ...] | list[asyncio.StreamWriter]) -> None:
    for writer in writers:
        writer.transport.abort()


# --- the owner of a connection ---


def owner_of(local_port: int, remote_port: int, pids: Mapping[str, int]) -> str | None:
    """The name of the process that owns the local connection from `local_port` to `remote_port`, or None."""
    inode = socket_inode(local_port, remote_port)
    if inode is None:
        return None
    name_of_socket = f"socket:[{inode}]"
    return next((name for name, pid in pids.items() if name_of_socket in open_files(pid)), None)


def socket_inode(local_port: int, remote_port: int) -> str | None:
    local, remote = f":{local_port:04X}", f":{remote_port:04X}"
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):  # Java uses IPv6 sockets
        with contextlib.suppress(OSError):
            for line in Path(table).read_text().splitlines()[1:]:
                fields = line.split()
                if fields[1].endswith(local) and fields[2].endswith(remote) and fields[9] != "0":
                    return fields[9]
    return None


def open_files(pid: int) -> Iterator[str]:
    """Yields the link targets of a process's descriptors, or nothing if it has exited."""
    with contextlib.suppress(OSError):
        for entry in os.scandir(f"/proc/{pid}/fd"):
            with contextlib.suppress(OSError):
                yield os.readlink(entry.path)
