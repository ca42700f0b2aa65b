"""The addresses of host names, for all connections to brokers, controllers and ZooKeeper (rule each-address).

Each look-up has a thread, so it waits neither for a disk nor for another name. It continues when its caller gives up,
and the next caller gets its answer. The last answer stands in while the name server is slow, and after any error.
No error proves that a name is gone: with `hosts: files dns myhostname`, a dead name server gives "unknown name". An
outdated address loses no data, because each connection checks its peer.
"""

import logging
import socket
import threading
import time
from concurrent.futures import Future

from kstore.common.rate_limited_logger import RateLimitedLogger

rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=60)

# How long a connection waits for a new answer if there is an earlier one.
PATIENCE_S = 0.25
SLOW_S = 2

_running: dict[str, Future[list[str]]] = {}
_last_answers: dict[str, list[str]] = {}
_failed: set[str] = set()


def last_addresses(host: str) -> list[str]:
    return _last_answers.get(host, [])


def may_be_outdated(host: str) -> bool:
    """True if the last look-up has failed, so that the addresses are those of an earlier one."""
    return host in _failed


def look_up(host: str) -> Future[list[str]]:
    """The addresses of a name, or an OSError. Any thread may call this."""
    answer: Future[list[str]] = Future()
    answer.set_running_or_notify_cancel()
    if _is_address(host):
        answer.set_result([host])
    elif (running := _running.setdefault(host, answer)) is not answer:
        return running
    else:
        try:
            threading.Thread(target=_answer, args=(host, answer), name="host-name", daemon=True).start()
        except RuntimeError:  # The system refuses another thread.
            _answer(host, answer)
    return answer


def _is_address(host: str) -> bool:
    try:
        socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host.partition("%")[0])
    except OSError, ValueError:
        return False
    return True


def _answer(host: str, answer: Future[list[str]]) -> None:
    try:
        addresses = _last_answers[host] = _ask_resolver(host)
    except (OSError, ValueError) as error:
        del _running[host]
        answer.set_exception(OSError(f"the name {host} has no address: {error}"))
    else:
        del _running[host]
        answer.set_result(addresses)


def _ask_resolver(host: str) -> list[str]:
    began_s = time.monotonic()
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        if not last_addresses(host):
            raise
        rarely.log(host, logging.WARNING, "a look-up failed, so the last addresses are used, host=%s: %s", host, error)
        _failed.add(host)
        return last_addresses(host)
    _failed.discard(host)
    if (took_s := time.monotonic() - began_s) > SLOW_S:
        rarely.log(None, logging.WARNING, "the name server is slow, host=%s look_up_ms=%d", host, 1000 * took_s)
    return list(dict.fromkeys(str(address[0]) for *_, address in found))
