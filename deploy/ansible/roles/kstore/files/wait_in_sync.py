"""Waits until brokers are live and their replicas are in sync.

`kstore cluster status --wait` is not enough, because it knows no broker without replicas, cannot leave a broker out,
and waits long for one that is down.
"""

import argparse
import json
import subprocess
import sys
import time
from typing import Any

MISSING_BROKER_S = 60
MISSING = "the broker is not in the cluster"
OUT_OF_TOUCH = ("silent-broker", "no-zookeeper", "no-controller", "no-contact", "unreachable-addresses")


def find_faults(status: dict[str, Any], expected: set[int], scope: str, own_id: int) -> dict[int, str]:
    """The fault of each broker in the scope. `status` is the output of `kstore cluster status`."""
    brokers = status["brokers"]
    faults = dict.fromkeys(expected - {row["broker"] for row in brokers}, MISSING)
    for row in brokers:
        if not row["alive"]:
            faults[row["broker"]] = MISSING
        elif row["out_of_sync"]:
            faults[row["broker"]] = f"{row['out_of_sync']} replicas are out of sync"
        elif row.get("copying"):
            faults[row["broker"]] = f"{row['copying']} replicas are still being moved here"
    # Such a broker stays in the ISRs until its session expires, or for as long as ZooKeeper is down.
    for problem in status.get("problems", ()):
        # That the others do not reach this broker is their view of its own fault, which a restart may cure.
        is_own_fault = problem["kind"] == "no-contact" and f" broker {own_id} fails" in (problem.get("detail") or "")
        if problem["kind"] in OUT_OF_TOUCH and not (is_own_fault and scope == "others"):
            faults = dict.fromkeys(problem["brokers"], problem["title"]) | faults
    return {key: fault for key, fault in faults.items() if scope in ("all", "own" if key == own_id else "others")}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("command")
    parser.add_argument("bootstrap")
    parser.add_argument("seconds", type=float)
    parser.add_argument("scope", choices=("all", "own", "others"))
    parser.add_argument("own_id", type=int)
    parser.add_argument("brokers", nargs="+", metavar="NAME=ID")
    options = parser.parse_args()
    names = {int(number): name for name, number in (pair.split("=") for pair in options.brokers)}
    status = [options.command, "cluster", "status", "-b", options.bootstrap]
    started = last_complete = time.monotonic()
    while True:
        done = subprocess.run([*status, "--wait", "0", "--json"], capture_output=True, text=True)
        found = json.loads(done.stdout) if done.stdout else {"brokers": [], "controller": None}
        faults = find_faults(found, set(names), options.scope, options.own_id)
        has_controller = found["controller"] is not None
        if not faults and has_controller and (options.scope != "all" or done.returncode == 0):
            return
        now = time.monotonic()
        if MISSING not in faults.values():
            last_complete = now
        if now - started > options.seconds or now - last_complete > MISSING_BROKER_S:
            break
        time.sleep(1)
    for number, fault in sorted(faults.items()):
        print(f"{names.get(number, f'broker {number}')}: {fault}", file=sys.stderr)
    subprocess.run(status)
    sys.exit(f"the cluster is not in sync after {now - started:.0f} s")


if __name__ == "__main__":
    main()
