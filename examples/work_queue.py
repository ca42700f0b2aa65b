"""A work queue: each job is done at least once, also if its worker is killed.

python examples/work_queue.py add jobs ann@example.org bob@example.org
python examples/work_queue.py work jobs           does the available jobs and ends
python examples/work_queue.py work jobs --wait    also waits for more
python examples/work_queue.py failed jobs         lists the jobs that have failed
python examples/work_queue.py retry jobs          puts them back

Any number of these may run at the same time: workers open the log read-only, and `add` waits for other writers.
"""

import argparse
import json
from concurrent.futures import ThreadPoolExecutor

import kstore


def add(directory: str, addresses: list[str]) -> None:
    with kstore.Log.open(directory, wait_s=10) as log:
        log.extend(json.dumps({"to": address}) for address in addresses)


def send_mail(job: kstore.Job) -> None:
    address = job.json()["to"]
    if "@" in address:
        print(f"job {job.offset}: mail to {address}\n", end="", flush=True)
    else:
        job.reject()  # Another attempt would not help.


def work(queue: kstore.Queue, wait: bool) -> None:
    for job in queue.follow() if wait else queue:
        try:
            with job:  # The end of the block accepts the job, and an exception releases it.
                send_mail(job)
        except OSError as error:
            print(f"job {job.offset}: attempt {job.delivery_count} failed: {error}")


def main() -> None:
    parser = argparse.ArgumentParser(description="A work queue in a log.")
    parser.add_argument("command", choices=["add", "work", "failed", "retry"])
    parser.add_argument("directory")
    parser.add_argument("addresses", nargs="*")
    parser.add_argument("--wait", action="store_true", help="wait for new jobs")
    parser.add_argument("--threads", type=int, default=1)
    options = parser.parse_args()
    if options.command == "add":
        add(options.directory, options.addresses)
        return
    with (
        ThreadPoolExecutor(options.threads) as pool,  # It ends last, because closing the queue ends its threads.
        kstore.Log.open(options.directory, readonly=True) as log,
        log.queue(path=options.directory.rstrip("/") + ".queue", retry_delay_s=[1, 10, 60]) as queue,
    ):
        if options.command == "work":
            for worker in [pool.submit(work, queue, options.wait) for _ in range(options.threads)]:
                worker.result()
        elif options.command == "retry":
            queue.put_back(*queue.failed())
        else:
            for job in queue.failed():
                print(f"job {job.offset}: {'rejected' if job.is_rejected else 'failed too often'}")


if __name__ == "__main__":
    main()
