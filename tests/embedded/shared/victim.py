"""A member of a shared log whose N-th system call fails or kills it. See `system_calls_victim` for the protocol.

Each run is made twice: alone, so that the victim is the first and the last member, and beside a member that goes on.
"""

import json
import logging
import os
import shutil
import sys
import traceback
from contextlib import suppress
from pathlib import Path

import kstore
from kstore._native.storage.zeros_ahead import set_min_small_flushes
from kstore._native.system import calls as system
from tests.embedded.logs import damage_in, in_a_child, open_log
from tests.embedded.system_calls_victim import calls

OPTIONS = {"shared": True, "segment_bytes": 500, "index_interval_bytes": 100, "cleanup_policy": "compact"}
DELETED = 2


def append(log, key, returned):
    offset = log.append(key * 20, key=key)
    os.write(returned, f"{key} {offset}\n".encode())


def life(directory, returned, failure):
    calls.failing_calls_arm(str(directory).encode(), *failure)
    with suppress(kstore.KstoreError, OSError), open_log(directory, **OPTIONS) as log:
        for number, work in enumerate([log.flush, log.compact, lambda: log.delete_before(DELETED), log.tend]):
            set_min_small_flushes(0 if number % 2 else 1000)  # Every other round appends over zeros.
            for key in ("same", f"a{number}", f"b{number}", "same", f"c{number}"):
                with suppress(kstore.KafkaStorageError):
                    append(log, key, returned)
            with suppress(kstore.KstoreError, OSError):
                work()
    return {"seen": calls.failing_calls_seen(), "hit": calls.failing_calls_hit().decode()}


def compare(log, returned):
    found = {record.key.decode(): record.offset for record in log}
    for key, offset in dict(map(str.split, os.pread(returned, 65536, 0).decode().splitlines())).items():
        if int(offset) >= DELETED:
            assert found[key] >= int(offset) if key == "same" else found[key] == int(offset), key


def run(directory, failure, *, is_alone):
    shutil.rmtree(directory, ignore_errors=True)
    with system.secret_file(b"") as path:
        returned = os.open(path, os.O_RDWR)
    survivor = None if is_alone else open_log(directory, **OPTIONS)
    told = in_a_child(lambda: life(directory, returned, failure))
    assert told.get("died", 9) == 9, "an error of an undocumented kind"
    try:
        with survivor or open_log(directory, **OPTIONS) as log:
            compare(log, returned)
            append(log, "after", returned)
            log.compact()
            compare(log, returned)
            assert is_alone or not (told.get("hit", "").startswith("sync") and told["hit"].endswith(".log"))
    except kstore.KafkaStorageError:
        if is_alone or "died" in told:
            raise
    with open_log(directory, **{**OPTIONS, "shared": False}) as log:
        log.compact()  # Without the cleaner's checkpoint `verify` may take a hole for damage.
        compare(log, returned)
    assert not damage_in(directory)
    os.close(returned)
    return told.get("seen", 0)


def main(directory):
    logging.disable(logging.CRITICAL)
    answers, sys.stdout = sys.stdout, sys.stderr
    for line in sys.stdin:
        try:
            failure = tuple(map(int, line.split()))
            answer = {"seen": max(run(directory, failure, is_alone=each) for each in (True, False))}
        except Exception:
            answer = {"error": traceback.format_exc()}
        print(json.dumps(answer), file=answers, flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1], "shared"))
