"""`kstore-server`, killed before the first step of its start that an earlier run has not been killed at.

    python dying_start.py FILE ARGUMENTS...

A step binds a port or changes a file. It is known by the functions that led to it, and FILE has the earlier ones.
"""

import os
import signal
import sys
import traceback
from pathlib import Path

from kstore.server.main import main

STEPS = ("open", "os.rename", "os.remove", "os.mkdir", "os.truncate", "socket.bind")
SEEN = Path(sys.argv[1])
known = set(SEEN.read_text().splitlines()) if SEEN.exists() else set()
seen = SEEN.open("a")


def on_event(event: str, arguments: tuple[object, ...]) -> None:
    if event not in STEPS or (event == "open" and not int(arguments[2]) & (os.O_WRONLY | os.O_RDWR)):
        return
    callers = [frame.f_code.co_qualname for frame, _ in traceback.walk_stack(None)]
    if "_find_and_load" in callers or not any(name.startswith(("App.start", "LogDirLoader")) for name in callers):
        return
    # The log directory tells steps apart, and the number of a segment does not.
    place = [part for part in Path(str(arguments[0])).parts if part.startswith("disk-")]
    step = " ".join([event, *place, *callers[:7]])
    if step not in known:
        print(step, file=seen, flush=True)
        os.kill(os.getpid(), signal.SIGKILL)


sys.addaudithook(on_event)
sys.exit(main(sys.argv[2:]))
