"""A member of the group "g" on the topic "t": librdkafka_member.py BOOTSTRAP NAME PROTOCOL.

consumer_processes.py describes its output. It leaves the group when its input ends.
"""

import os
import select
import sys

from confluent_kafka import Consumer

bootstrap, name, protocol = sys.argv[1:]


def report(event, subject):
    os.write(sys.stdout.fileno(), f"{name} {event} {subject}\n".encode())


def reporting(event):
    return lambda _, partitions: [report(event, each.partition) for each in partitions]


config = {"bootstrap.servers": bootstrap, "client.id": name, "group.id": "g", "group.protocol": protocol}
config |= {"auto.offset.reset": "earliest", "fetch.wait.max.ms": 50, "reconnect.backoff.max.ms": 200, "log_level": 0}
config |= {"metadata.recovery.strategy": "none"}  # see tests/judge/librdkafka_settings.py
if protocol == "classic":
    config |= {"heartbeat.interval.ms": 100, "partition.assignment.strategy": "range"}
consumer = Consumer(config)
consumer.subscribe(["t"], on_assign=reporting("takes"), on_revoke=reporting("gives"), on_lost=reporting("loses"))
while not select.select([sys.stdin], [], [], 0)[0]:
    if (message := consumer.poll(0.05)) is not None and not message.error():
        report("reads", message.value().decode())
consumer.close()
