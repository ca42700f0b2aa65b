"""A web application that leaves its slow work to workers. Any number of both may run, and start in any order.

gunicorn --workers 4 --preload examples.web_app:application
python examples/web_app.py                                      a worker
curl -d ann@example.org localhost:8000                          signs up: a mail now, and one tomorrow
curl localhost:8000                                             the numbers of jobs
"""

import atexit
import json
import os
import signal
from datetime import timedelta
from wsgiref.types import StartResponse, WSGIEnvironment

import kstore

log = kstore.Log.open(os.environ.get("JOBS_DIR", "jobs"), shared=True, delete_finished="mailer")
atexit.register(log.close)
queue = log.queue("mailer", retry_delay_s=[1, 10, 60])


def application(request: WSGIEnvironment, respond: StartResponse) -> list[bytes]:
    if request["REQUEST_METHOD"] == "POST":
        address = request["wsgi.input"].read(254).decode(errors="replace")
        answer = {"job": log.append(json.dumps({"to": address, "subject": "welcome"}))}
        log.append(json.dumps({"to": address, "subject": "tips"}), not_before=timedelta(days=1))
    else:
        answer = queue.counts()._asdict()
    body = json.dumps(answer).encode() + b"\n"
    respond("200 OK", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    return [body]


def send_mail(job: kstore.Job) -> None:
    mail = job.json()
    if "@" in mail["to"]:
        print(f"{mail['subject']} to {mail['to']}\n", end="", flush=True)
    else:
        job.reject("the address has no @")  # Another attempt would not help.


def work() -> None:
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: queue.stop())  # The running job ends first.
    for job in queue.follow():
        try:
            with job:  # The end of the block accepts the job, and an exception releases it.
                send_mail(job)
        except OSError as error:
            print(f"job {job.offset}: attempt {job.delivery_count} failed: {error}")


if __name__ == "__main__":
    work()
