"""The program of the child: it carries out the calls of the test's process, with one thread for each channel."""

import atexit
import faulthandler
import gc
import itertools
import logging
import os
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from pickle import PicklingError
from types import MethodType
from typing import Any

from kstore.common.late_imports import load
from kstore.errors import KstoreError
from kstore.testing.child import logs
from kstore.testing.child.channel import Channel
from kstore.testing.child.forwarding import Forwarding
from kstore.testing.child.process import ERROR, EXIT_TIMEOUT_S, FOR_CALLS, FOR_LOGS, OBJECT, SERVICE, VALUE

# The parent is also polled, because a fork of it keeps the socket open.
PARENT_CHECK_INTERVAL_S = 0.1


class Service:
    """Keeps the objects that have stand-ins. The test's process calls the public methods as it calls theirs."""

    def __init__(self) -> None:
        self._objects: dict[int, object] = {SERVICE: self}
        self._numbers = itertools.count(SERVICE + 1)

    def create(self, kind: Callable[..., Forwarding], options: dict[str, object]) -> Forwarding:
        return kind(**options)

    def forget(self, *numbers: int) -> None:
        for number in numbers:
            self._objects.pop(number, None)

    def adopt(self, directory: str | None, environment: dict[Any, Any]) -> None:
        wanted = {os.fsencode(name): os.fsencode(value) for name, value in environment.items()}
        for name in os.environb.keys() - wanted.keys():
            os.environb.pop(name, None)
        os.environb.update(wanted.items() - os.environb.items())
        if directory is not None:
            os.chdir(directory)

    def set_levels(self, levels: logs.Levels) -> None:
        logs.set_levels(levels)

    def serve(self, channel: Channel) -> None:
        while True:
            response = self._respond(channel)
            try:
                channel.send(response)
            except PicklingError, TypeError, AttributeError:
                channel.send((ERROR, TypeError(f"the brokers' process cannot send {response!r:.1000}"), None))

    def _respond(self, channel: Channel) -> object:
        """Waits for a call, and carries it out. Raises EOFError."""
        try:
            number, name, arguments, options = channel.receive()
            result = getattr(self._objects[number], name)
            if isinstance(result, MethodType):
                result = result(*arguments, **options)
        except EOFError:
            raise
        except Exception as error:
            is_deliberate = isinstance(error, AssertionError | KstoreError | ValueError)
            return ERROR, error, None if is_deliberate else traceback.format_exc()
        if not isinstance(result, Forwarding):
            return VALUE, result
        self._objects[number := next(self._numbers)] = result
        return OBJECT, type(result), number


def main() -> None:
    """At the exit that follows, the brokers are closed and their files removed, as in any other program."""
    atexit.register(os._exit, 0)  # It runs last, and saves the parent the wait for the end of the interpreter.
    _close_inherited_descriptors()
    faulthandler.enable(all_threads=False)
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit("stopped by SIGTERM"))
    logging.root.addHandler(sender := logs.RecordSender())
    try:
        load("kstore.testing.nodes")
        gc.freeze()
        _accept_channels(int(sys.argv[1]), {FOR_LOGS: sender.send_all, FOR_CALLS: Service().serve})
    except BaseException:
        atexit.unregister(os._exit)  # the status must not be 0
        raise
    finally:
        logging.root.removeHandler(sender)
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(round(EXIT_TIMEOUT_S / 2))  # in case a broker does not stop


def _close_inherited_descriptors() -> None:
    """The reader of an inherited pipe, for example, would wait for the end of this process."""
    with suppress(FileNotFoundError):
        for descriptor in map(int, os.listdir("/dev/fd")):
            with suppress(OSError):  # the descriptor of the listing itself
                if descriptor > 2 and os.get_inheritable(descriptor):
                    os.close(descriptor)


def _accept_channels(parent_pid: int, servers: Mapping[bytes, Callable[[Channel], None]]) -> None:
    """Returns when the parent is gone, or has asked for the end."""
    control = socket.socket(fileno=0)
    control.settimeout(PARENT_CHECK_INTERVAL_S)
    while os.getppid() == parent_pid:
        with suppress(TimeoutError):
            data, descriptors, *_ = socket.recv_fds(control, 1, 1)
            if not data:
                break
            threading.Thread(target=_run, args=(servers[data], Channel(descriptors[0])), daemon=True).start()
    control.detach()


def _run(serve: Callable[[Channel], None], channel: Channel) -> None:
    with closing(channel), suppress(EOFError):
        serve(channel)
