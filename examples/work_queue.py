"""A work queue: each job is done at least once, also if the worker is killed.

python examples/work_queue.py add jobs ann@example.org bob@example.org
python examples/work_queue.py work jobs           does the new jobs and ends
python examples/work_queue.py work jobs --wait    also waits for more

The worker opens the log read-only, so `add` can run at the same time.
"""

import argparse
import json

import kstore


def add(directory: str, addresses: list[str]) -> None:
    with kstore.Log.open(directory) as log:
        log.extend(json.dumps({"to": address}) for address in addresses)


def work(directory: str, *, wait: bool) -> None:
    with kstore.Log.open(directory, readonly=True) as log:
        cursor = log.cursor(path=directory.rstrip("/") + ".mailer")
        for record in cursor.follow() if wait else cursor.read():
            print(f"job {record.offset}: mail to {record.json()['to']}", flush=True)
            cursor.commit()  # after the work, so that a crash repeats the job and does not lose it


def main() -> None:
    parser = argparse.ArgumentParser(description="A work queue in a log.")
    parser.add_argument("command", choices=["add", "work"])
    parser.add_argument("directory")
    parser.add_argument("addresses", nargs="*")
    parser.add_argument("--wait", action="store_true", help="wait for new jobs")
    options = parser.parse_args()
    if options.command == "add":
        add(options.directory, options.addresses)
    else:
        work(options.directory, wait=options.wait)


if __name__ == "__main__":
    main()
