"""Consumers of the group "g" on the topic "t", each in a process of its own, and the check of what they report.

All append to one file, so its lines are in the order of the events: `NAME takes PARTITION`, `NAME gives PARTITION`,
`NAME loses PARTITION` after the coordinator has removed the member, and `NAME reads VALUE`.
"""

import subprocess
import sys
from pathlib import Path

from confluent_kafka import Producer

from tests.judge.home import KAFKA_4
from tests.judge.java import java_command, wait_until

PARTITIONS = 6
TIMEOUT_S = 90
# librdkafka waits only one interval for the response to a heartbeat. If it drops a response that contains a new epoch,
# the broker fences it, and `Members.owners` fails. Kafka's default leaves enough time for a stall or a cold JVM.
PATIENT_HEARTBEATS = {"group.consumer.heartbeat.interval.ms": "5000"}


def go_program(name, directory):
    program = str(directory / name)
    subprocess.run(
        ["go", "build", "-o", program, f"./{name}"], cwd=Path(__file__).parents[1] / "interop/go", check=True
    )
    return program


class Members:
    def __init__(self, bootstrap, directory):
        self.bootstrap = bootstrap
        self._directory = directory
        self._file = (directory / "members.txt").open("ab", buffering=0)
        self._processes = {}
        self._written = 0

    def start(self, client, protocol="consumer"):
        """Starts a member with `librdkafka`, `java` (4.3) or `franz-go`, and returns its name."""
        if client == "java":
            command = [*java_command(KAFKA_4, heap="128m", log_level="OFF"), "GroupMember"]
        elif client == "franz-go":
            command = [go_program("member", self._directory)]
        else:
            command = [sys.executable, str(Path(__file__).with_name(f"{client}_member.py"))]
        name = f"{client}-{len(self._processes)}"
        self._processes[name] = subprocess.Popen(
            [*command, self.bootstrap, name, protocol], stdin=subprocess.PIPE, stdout=self._file
        )
        return name

    def stop(self, name):
        self._processes[name].communicate(b"\n", timeout=TIMEOUT_S)
        assert self._processes[name].returncode == 0

    def kill(self, name):
        self._processes[name].kill()
        self._processes[name].communicate()
        self._file.write(f"{name} dies -\n".encode())

    def events(self):
        return [line.split() for line in Path(self._file.name).read_text().split("\n")[:-1]]

    def owners(self):
        """Partition -> its member now. Fails if a partition has ever had two, or a member was removed."""
        owners = {}
        for name, event, subject in self.events():
            assert event != "loses", f"{name} was removed from the group"
            if event == "takes":
                assert owners.setdefault(subject, name) == name, f"{name} takes {subject} from {owners[subject]}"
            elif event == "gives" and owners.get(subject) == name:
                del owners[subject]
            elif event == "dies":
                owners = {partition: owner for partition, owner in owners.items() if owner != name}
        return owners

    def settle(self):
        """Waits until all running members share all partitions, and have read new records from each."""
        running = {name for name, process in self._processes.items() if process.returncode is None}
        wait_until(
            lambda: len(owners := self.owners()) == PARTITIONS and set(owners.values()) == running,
            timeout=TIMEOUT_S,
            what=f"{sorted(running)} share the partitions",
        )
        producer = Producer({"bootstrap.servers": self.bootstrap, "log_level": 0})
        for partition in range(PARTITIONS):
            producer.produce("t", str(self._written + partition), partition=partition)
        assert producer.flush(TIMEOUT_S) == 0
        self._written += PARTITIONS
        wait_until(
            lambda: len({subject for _, event, subject in self.events() if event == "reads"}) == self._written,
            timeout=TIMEOUT_S,
            what="all records are read",
        )
        self.owners()

    def close(self):
        for name, process in self._processes.items():
            if process.returncode is None:
                self.kill(name)
        self._file.close()
