"""Starts the child, sends it calls, and notices its end. This is the side of the test's process.

The child's standard input is a socket, over which it gets one channel for its log records, and then one for each call
that runs at the same time as others. It exits when that socket is closed, or when its parent is gone.
"""

import _signal  # type: ignore[import-not-found]
import _socket
import atexit
import ctypes
import os
import posix
import sys
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

import kstore
from kstore.errors import ClosedError
from kstore.testing.child import EXECUTABLE
from kstore.testing.child.forwarding import Forwarding
from kstore.testing.child.threads import Flag, current_thread_id, new_lock, start_thread

# These are imported while the child starts.
if TYPE_CHECKING:
    from kstore.testing.child.channel import Channel
    from kstore.testing.child.logs import Levels

# The child's arguments are our pid and our `sys.path`. Its standard library comes first, because pytest has put the
# directory of the tests before ours, and that may have a package such as `logging`.
PROGRAM = (
    "import sys; own = [each for each in sys.path if each == sys._stdlib_dir or each.endswith(('.zip', 'lib-dynload'))]"
    "; sys.path[:] = own + sys.argv[2:]; from kstore.testing.child.serving import main; main()"
)
# The byte that comes with a new channel says what it is for.
FOR_CALLS, FOR_LOGS = b"c", b"l"
# The number of the child's `Service`. Other objects get theirs when a call returns them.
SERVICE = 0
# The kinds of responses.
VALUE, OBJECT, ERROR = range(3)
EXIT_TIMEOUT_S = 20.0
# It has room for the report of a crash, which ends with a long list of the native modules.
SHOWN_BYTES = 12_000
# Processes ignore this signal by default, so a late one does no harm. SIGURG is such a signal too, but Go needs it.
DEATH_SIGNAL = _signal.SIGWINCH
# Room for a `struct sigaction` of any system.
ACTION_BYTES = 256
_sigaction = ctypes.CDLL(None).sigaction


class ChildError(Exception):
    """The cause of an error that was raised in the child. Its text is the traceback there."""


class Child:
    def __init__(self) -> None:
        # Why calls fail. It is None while the child runs.
        self.end: str | None = None
        self._has_ended = Flag()
        self._is_stopping = False
        self._interrupted_thread: int | None = None
        self._parent_pid = self._user_pid = posix.getpid()
        self._idle: list[Channel] = []
        self._output: deque[int] = deque(maxlen=SHOWN_BYTES)
        self._surroundings: object = None
        # The numbers of objects whose stand-ins are gone.
        self.unused: set[int] = set()
        self._control, theirs = _socket_pair()
        output, their_output = posix.pipe()
        try:
            self._pid = _spawn(theirs.fileno(), their_output)
        except BaseException:
            self._control.close()
            posix.close(output)
            raise
        finally:
            theirs.close()
            posix.close(their_output)
        atexit.register(self._stop)
        start_thread(lambda: self._watch(output))

    def connect_logging(self) -> None:
        from kstore.testing.child.logs import handle_record, watch_levels

        def handle_records() -> None:
            with suppress(EOFError):
                while True:
                    fields = channel.receive()
                    self._output.extend("{levelname} {name}: {msg}\n".format_map(fields).encode(errors="replace"))
                    handle_record(fields)
                    channel.send(None)
            channel.close()

        with suppress(EOFError):  # the first call reports it
            channel = self._new_channel(FOR_LOGS)
            start_thread(handle_records)
        watch_levels(self._set_levels)

    @property
    def is_inherited(self) -> bool:
        """True in a fork of the test's process."""
        return posix.getpid() != self._parent_pid

    # --- calls ---

    def call(self, number: int, name: str, arguments: tuple[object, ...], options: dict[str, object]) -> Any:
        """Raises the error of the method, or ClosedError if the child has ended."""
        __tracebackhide__ = True
        try:
            if (surroundings := _surroundings()) != self._surroundings:
                self._exchange((SERVICE, "adopt", surroundings, {}))
                self._surroundings = surroundings
            if self.unused and not self.is_inherited:
                unused = tuple(self.unused.copy())
                self._exchange((SERVICE, "forget", unused, {}))
                self.unused.difference_update(unused)
            kind, *content = self._exchange((number, name, arguments, options))
        except EOFError:
            self._has_ended.wait(0 if self.is_inherited else EXIT_TIMEOUT_S)
            raise ClosedError(self.end or "the brokers' process has ended") from None
        if kind == ERROR:
            error, trace = content
            raise error from (trace and ChildError(trace))
        if kind == OBJECT:
            stand_in = Forwarding.__new__(content[0])
            stand_in._remote = ChildObject(self, content[1])
            return stand_in
        return content[0]

    def _exchange(self, request: object) -> Any:
        if self._user_pid != posix.getpid():  # a fork must not share the channels
            self._user_pid, self._idle = posix.getpid(), []
        try:
            channel = self._idle.pop()
        except IndexError:
            channel = self._new_channel(FOR_CALLS)
        try:
            channel.send(request)
            channel.let_greenlets_run()
            response = channel.receive()
        except BaseException:
            channel.close()  # After Ctrl-C, for example, the response would reach the next call.
            raise
        self._idle.append(channel)
        return response

    def _new_channel(self, purpose: bytes) -> Channel:
        from kstore.testing.child.channel import Channel

        ours, theirs = _socket_pair()
        descriptor = theirs.fileno().to_bytes(4, sys.byteorder)
        try:
            self._control.sendmsg([purpose], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, descriptor)])
            return Channel(ours.detach())
        except OSError as error:
            if self.end is None and not isinstance(error, ConnectionError):
                raise
            raise EOFError from None
        finally:
            ours.close()
            theirs.close()

    def _set_levels(self, levels: Levels) -> None:
        if not self.is_inherited:
            with suppress(EOFError):
                self._exchange((SERVICE, "set_levels", (levels,), {}))

    # --- the end ---

    @contextmanager
    def interrupting(self, on_death: Callable[[str], object]) -> Iterator[None]:
        """Calls `on_death` in a signal handler if the child dies within the block, or at once if it is dead.

        It does nothing outside the main thread, or if the program has its own Python handler for that signal.
        """

        def handle(_number: int, _frame: object) -> None:
            __tracebackhide__ = True
            if self.end is not None and self._interrupted_thread is not None:
                on_death(self.end)

        # Python does not know a handler that C code has set, as readline does. So only libc can bring it back.
        _sigaction(DEATH_SIGNAL, None, earlier := ctypes.create_string_buffer(ACTION_BYTES))
        if _signal.getsignal(DEATH_SIGNAL) in (_signal.SIG_DFL, None):
            with suppress(ValueError):
                _signal.signal(DEATH_SIGNAL, handle)
                self._interrupted_thread = current_thread_id()
        try:
            if self.end is not None:
                on_death(self.end)
            yield
        finally:
            self._interrupted_thread = None
            if _signal.getsignal(DEATH_SIGNAL) is handle:
                _signal.signal(DEATH_SIGNAL, _signal.SIG_DFL)
                _sigaction(DEATH_SIGNAL, earlier, None)

    def _watch(self, output: int) -> None:
        """Passes the child's output on to our standard error until the child exits, and then cleans up."""
        while data := posix.read(output, 64 * 1024):
            self._output.extend(data)
            with suppress(OSError):
                posix.write(2, data)
        posix.close(output)
        how, status = "ended", None
        with suppress(ChildProcessError):  # the program has collected the status itself
            status = posix.waitstatus_to_exitcode(posix.waitpid(self._pid, 0)[1])
            how = f"exited with status {status}" if status >= 0 else f"was killed by signal {-status}"
        last = bytes(self._output.copy()).decode(errors="replace")
        output_text = f". Its last output:\n{last}" if last else " without any output"
        self.end = f"the brokers' process {self._pid} {how}{output_text}".rstrip()
        try:
            self._control.close()
            with suppress(IndexError):
                while True:
                    self._idle.pop().close()
            if status != 0:
                from kstore.embedded.paths.memory_directory import remove_abandoned

                remove_abandoned()
            if not self._is_stopping and (thread_id := self._interrupted_thread) is not None:
                _signal.pthread_kill(thread_id, DEATH_SIGNAL)
        finally:
            self._has_ended.set()

    def _stop(self) -> None:
        if self.is_inherited:
            return
        self._is_stopping = True
        with suppress(OSError):
            self._control.shutdown(_socket.SHUT_RDWR)  # unlike `close`, it also works if a fork has the socket
        if not self._has_ended.wait(EXIT_TIMEOUT_S):
            posix.kill(self._pid, _signal.SIGKILL)


class ChildObject:
    """The `Remote` of a stand-in. The child keeps the object for as long as this exists."""

    def __init__(self, child: Child, number: int) -> None:
        self.child = child
        self._number = number

    def use(self, name: str, /, *arguments: object, **options: object) -> Any:
        __tracebackhide__ = True
        return self.child.call(self._number, name, arguments, options)

    def __del__(self) -> None:
        self.child.unused.add(self._number)


_child: Child | None = None
_starting = new_lock()


def create_in_child(kind: type[Forwarding], options: dict[str, object]) -> ChildObject:
    """Calls a constructor in the child, which it starts if none is running."""
    __tracebackhide__ = True
    global _child
    with _starting:
        child = _child
        if is_new := child is None or child.end is not None or child.is_inherited:
            child = _child = Child()
    assert child is not None
    if is_new:
        child.connect_logging()  # outside the lock, because other greenlets run meanwhile
    try:
        remote: ChildObject = child.call(SERVICE, "create", (kind, options), {})._remote
    except ClosedError:
        if is_new or child.end is None:
            raise
        return create_in_child(kind, options)  # it was already dying
    return remote


def _socket_pair() -> tuple[_socket.socket, _socket.socket]:
    pair = _socket.socketpair()
    for each in pair:
        each.setblocking(True)  # the program may have set a default timeout
    return pair


def _spawn(control: int, output: int) -> int:
    """Starts the child in a process group of its own, so that Ctrl-C reaches only the test's process."""
    places = [*(each for each in sys.path if isinstance(each, str)), os.path.dirname(kstore.__path__[0])]
    command = [EXECUTABLE, "-P", "-c", PROGRAM, str(posix.getpid()), *map(os.path.abspath, places)]
    streams = [(posix.POSIX_SPAWN_DUP2, source, target) for target, source in enumerate((control, output, output))]
    return posix.posix_spawn(command[0], command, posix.environ, file_actions=streams, setpgroup=0, setsigmask=())


def _surroundings() -> tuple[str | None, dict[Any, Any]]:
    """The working directory and the environment, on which a broker's configuration may depend."""
    try:
        directory = posix.getcwd()
    except OSError:  # it has been deleted
        directory = None
    # `posix.environ` has the bytes behind `os.environ`, which are a hundred times faster to copy.
    replaced: object = os.environ
    environment: dict[Any, Any] = dict(replaced if isinstance(replaced, dict) else posix.environ)
    environment.pop(b"PYTEST_CURRENT_TEST", None)  # it changes three times in each test
    return directory, environment
