"""The network, mount and process namespaces that contain the whole lab.

Their first process serves the apt repositories on the bridge. When it ends, the kernel removes every process, mount and
network device of the lab. No device connects the bridge with the host.
"""

import functools
import signal
import subprocess
import sys
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from deploy.lab.cgroups import MOUNTS, TOP, Cgroup, create_top
from deploy.lab.host import ROOT, STATE, LabError, run, wait_until

BRIDGE, BRIDGE_ADDRESS = "br0", "172.16.0.1"
REPOSITORIES = STATE / "repositories"
READY = STATE / "ready"
CGROUP = Cgroup("namespaces")


def is_running() -> bool:
    return CGROUP.has_processes() and READY.exists()


def enter() -> list[str]:
    """The words before a command that run it in the lab."""
    for process_id in CGROUP.process_ids():
        status = Path(f"/proc/{process_id}/status").read_text().splitlines()
        if any(line.startswith("NSpid:") and line.split()[-1] == "1" for line in status):
            return ["nsenter", "--target", process_id, "--net", "--mount", "--pid"]
    raise LabError("the lab does not run: make lab")


def start_detached(command: list[str], log: Path) -> subprocess.Popen[bytes]:
    with log.open("w") as output:
        return subprocess.Popen(
            command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )


def start() -> None:
    if is_running():
        return
    Cgroup("").remove()
    READY.unlink(missing_ok=True)
    STATE.mkdir(mode=0o700, exist_ok=True)
    REPOSITORIES.mkdir(exist_ok=True)
    create_top()
    unshare = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    serve_code = f"import {__name__}; {__name__}.serve()"
    log = STATE / "namespaces.log"
    process = start_detached([*CGROUP.create(1 << 30), *unshare, sys.executable, "-c", serve_code], log)
    wait_until(lambda: READY.exists() or process.poll() is not None, "the network of the lab starts")
    if not READY.exists():
        raise LabError(f"the network of the lab does not start:\n{log.read_text()}")


def serve() -> None:
    """The first process of the namespaces."""
    # systemd-nspawn keeps its state in /run, and gives machines the kind of cgroups that it finds.
    run("mount", "--no-mtab", "-t", "tmpfs", "lab", "/run")
    run("mount", "--bind", TOP.parent, MOUNTS)
    run("ip", "link", "set", "lo", "up")
    # Without an address of its own a bridge changes it when a machine stops.
    run("ip", "link", "add", BRIDGE, "address", "02:00:ac:10:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{BRIDGE_ADDRESS}/16", "dev", BRIDGE)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # orphans leave no zombies
    server = ThreadingHTTPServer(("", 80), functools.partial(SimpleHTTPRequestHandler, directory=str(REPOSITORIES)))
    READY.touch()
    server.serve_forever()
