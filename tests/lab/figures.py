"""`make lab-figures`: memory, CPU and disk of each machine under load, with kstore and with Apache Kafka.

site.yml builds a new lab. After kstore's run Kafka takes its place in the unit, with the same configuration file, empty
log directories and a new path in ZooKeeper.
"""

import argparse
import os
import re
import statistics
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from deploy.lab.bundles import current_bundle
from deploy.lab.cgroups import Cgroup
from deploy.lab.host import ROOT, STATE, check_host, say, wait_until
from deploy.lab.lab import BOOTSTRAP, BROKERS, SEVEN, remove_lab
from tests.lab.cluster import JAVA, KAFKA, Cluster

MACHINES = (*SEVEN, "client")
RECORDS_PER_S, RECORD_BYTES, PARTITIONS = 20_000, 1000, 250
WARM_UP_S, SAMPLE_S = 60, 5
PRODUCER = "acks=all linger.ms=100 batch.size=65536 buffer.memory=134217728"
TOPIC = "retention.ms=30000 segment.bytes=4194304 file.delete.delay.ms=1000"
SITE = """site.yml -e '{"kstore_properties": {"log.retention.check.interval.ms": 10000}}'"""

# The flags of kafka-server-start.sh.
SWITCH_TO_KAFKA = f"""set -e
sudo rm -r /data/kafka-logs && sudo install -d -o kstore /data/kafka-logs
sudo mv kafka-{KAFKA} log4j.properties /opt
sudo sed -i '/^zookeeper.connect/s/$/-apache/; /^group.coordinator.rebalance.protocols/d' /etc/kstore/server.properties
sudo mkdir /etc/systemd/system/kstore.service.d
sudo tee /etc/systemd/system/kstore.service.d/kafka.conf <<END
[Service]
Type=simple
ExecStart=
ExecStart=/usr/bin/java -Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 \
    -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15 -Djudge.log.level=WARN \
    -Dlog4j.configuration=file:/opt/log4j.properties -cp /opt/kafka-{KAFKA}/* kafka.Kafka /etc/kstore/server.properties
END
sudo systemctl daemon-reload && sudo systemctl start kstore
"""

PAGE = """\
# Seven machines under load: kstore and Apache Kafka {kafka}

Written by `make lab-figures`, on Debian {debian}. All machines of the
[lab](../../docs/internals/lab.md) share the {cores} cores and the disk of one host ({processor}).

Java's `ProducerPerformance` on the machine `client` offers 20 MB/s in records of 1,000 bytes to {partitions} partitions
with replication factor 3. No consumer reads. Kafka has a heap of 1 GiB, and ZooKeeper one of 512 MiB. Each broker has
one run, so the spread is not known: {warm_up} s of warm-up, then {seconds} s measured.

- Producer: `{producer}`
- Topic: `{topic}`

The figures are those of a whole machine (its cgroup), read every {sample} s. Memory is the peak of anonymous memory.
Page cache and disk (`/data`) are peaks too. CPU is the mean, and 100% is one core.
"""


@dataclass
class Usage:
    cpu_s: float = 0
    memory_bytes: int = 0
    page_cache_bytes: int = 0
    disk_bytes: int = 0


def disk_bytes(directory: Path) -> int:
    # du reports segments that are deleted meanwhile, and still prints the sum.
    return int(subprocess.run(["du", "-sB1", directory], capture_output=True).stdout.split()[0])


def cpu_seconds_outside() -> float:
    user, nice, system, _, _, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK") - Cgroup("").cpu_seconds()


def build() -> Cluster:
    lab = Cluster()
    bundle = current_bundle()
    lab.start(*MACHINES)
    lab.prepare_ansible(bundle)
    lab.prepare_client(bundle)
    lab.play(SITE)
    return lab


def switch_to_kafka(lab: Cluster) -> None:
    for name in BROKERS:
        lab[name].run("sudo systemctl stop kstore")
    for name in BROKERS:
        lab.install_java(name)
        lab[name].run(SWITCH_TO_KAFKA)
    wait_until(lambda: lab.kstore("cluster status || true").count(":9092") == 3, "three Kafka brokers run")


def create_topic(lab: Cluster) -> None:
    configs = " ".join(f"--config {each}" for each in TOPIC.split())
    lab.kstore(f"topics create load --partitions {PARTITIONS} {configs} --timeout 120")
    lab.wait_in_sync()


def sample(lab: Cluster, seconds: int) -> tuple[dict[str, Usage], float]:
    """The usage of each machine, and the exact duration."""
    started = time.monotonic()
    before = {name: lab[name].cgroup.cpu_seconds() for name in MACHINES}
    usages = {name: Usage() for name in MACHINES}
    while time.monotonic() - started < seconds:
        time.sleep(SAMPLE_S)
        for name, usage in usages.items():
            machine = lab[name]
            usage.cpu_s = machine.cgroup.cpu_seconds() - before[name]
            usage.memory_bytes = max(usage.memory_bytes, machine.cgroup.anonymous_bytes())
            usage.page_cache_bytes = max(usage.page_cache_bytes, machine.cgroup.page_cache_bytes())
            usage.disk_bytes = max(usage.disk_bytes, disk_bytes(machine.data))
    return usages, time.monotonic() - started


def measure(lab: Cluster, title: str, seconds: int) -> str:
    """Returns a section of the page."""
    say(f"measuring {title}")
    create_topic(lab)
    produce = (
        f"{JAVA} -Xmx512m org.apache.kafka.tools.ProducerPerformance --topic load --payload-file payload"
        f" --throughput {RECORDS_PER_S} --producer-props bootstrap.servers={BOOTSTRAP} {PRODUCER} --num-records"
    )
    client = lab["client"]
    client.run(f"base64 -w {RECORD_BYTES} /dev/urandom | head -1000 > payload")
    client.run(f"{produce} {RECORDS_PER_S * WARM_UP_S}")
    # A new producer, because the first one would make up for a slow start.
    process_id = client.run(f"{produce} {RECORDS_PER_S * seconds * 2} &> produced & echo $!")
    outside_before = cpu_seconds_outside()
    usages, duration_s = sample(lab, seconds)
    outside = max(0, cpu_seconds_outside() - outside_before) / duration_s
    output = client.run(f"cat produced && kill {process_id}")
    assert "Exception" not in output, output
    windows = re.findall(r"(\d+) records sent, ([\d.]+) records/sec .*?([\d.]+) ms avg", output)
    counts, rates, latencies = ([float(each) for each in column] for column in zip(*windows, strict=True))
    lines = [
        f"\n## {title}\n",
        f"Acknowledged: {statistics.harmonic_mean(rates, counts) * RECORD_BYTES / 1e6:.1f} MB/s, with a mean latency of"
        f" {statistics.fmean(latencies, counts):.0f} ms. Under-replicated partitions at the end:"
        f" {lab.status()['under_replicated']}.",
        f"CPU of the host outside the lab, with the kernel's writeback: {outside:.0%}.",
        "",
        "| machine | CPU | memory, MB | page cache, MB | disk, MB |",
        "|---|---:|---:|---:|---:|",
    ]
    for name, usage in usages.items():
        sizes = (f"{each / 1e6:.0f}" for each in (usage.memory_bytes, usage.page_cache_bytes, usage.disk_bytes))
        lines.append(f"| {name} | {usage.cpu_s / duration_s:.1%} | {' | '.join(sizes)} |")
    section = "\n".join(lines) + "\n"
    print(section, flush=True)
    return section


def introduction(seconds: int) -> str:
    lab = Cluster()
    processor = re.search(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    return PAGE.format(
        kafka=KAFKA,
        debian=" and ".join(release.number for release in lab.releases),
        cores=os.cpu_count(),
        processor=processor[1] if processor else os.uname().machine,
        partitions=PARTITIONS,
        warm_up=WARM_UP_S,
        seconds=seconds,
        producer=PRODUCER,
        topic=TOPIC,
        sample=SAMPLE_S,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=300)
    parser.add_argument("--output", type=Path, default=ROOT / f"benchmarks/results/kafka-{KAFKA}-machines.md")
    options = parser.parse_args()
    check_host()
    if STATE.exists():
        sys.exit("a lab exists, and the measurement needs empty machines: make lab-down")
    page = introduction(options.seconds)
    lab = build()
    page += measure(lab, "kstore", options.seconds)
    switch_to_kafka(lab)
    page += measure(lab, f"Apache Kafka {KAFKA}", options.seconds)
    remove_lab()
    options.output.write_text(page)


if __name__ == "__main__":
    main()
