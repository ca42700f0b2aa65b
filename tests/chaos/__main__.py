"""`make chaos MINUTES=60`: clusters of three brokers under load, every fault at random, one history after the other.

The seed determines the faults, their order and their duration. Their effect depends on the machine's timing. The run
stops at the first history with an anomaly, and keeps all its directories and logs.
"""

import argparse
import random
import shutil
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import nullcontext
from functools import partial
from pathlib import Path

from tests.chaos import tiered
from tests.chaos.bit_rot import SCRUB, wait_until_healed
from tests.chaos.cluster import KAFKA, KSTORE, Cluster
from tests.chaos.disk import why_disks_cannot_fail
from tests.chaos.faults import RollingRestart, heal_everything
from tests.chaos.history import History
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.load import JavaProducer, Where, Worker
from tests.chaos.random_faults import RandomFaults
from tests.chaos.share_story import WITH_ZOOKEEPER, ShareStory
from tests.chaos.story import Report, Story, counted, full_load, transactional_load
from tests.chaos.transactional_load import JavaTransactions
from tests.chaos.zookeeper_cluster import ZooKeeperCluster

PARTITIONS = 3
HISTORIES_OF_A_CLUSTER = 4
JAVA_EVERY = 3  # histories


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description=__doc__.splitlines()[0])
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=None, help="one of a run before")
    parser.add_argument("--history", type=int, default=0, help="begin with this history of the seed")
    parser.add_argument("--seconds", type=float, default=60, help="how long the faults of one history last")
    parser.add_argument("--kafka", action="store_true", help="one of the three is an Apache Kafka broker")
    parser.add_argument("--kraft", action="store_true", help="KRaft controllers of Kafka 4 in place of ZooKeeper")
    parser.add_argument("--tiered", action="store_true", help="the topics are tiered, and the store fails too")
    parser.add_argument("--rolling-restarts", action="store_true", help="each history begins with one")
    parser.add_argument("--directory", type=Path, default=None, help="where clusters live; kept after a failure")
    options = parser.parse_args(arguments)
    if options.tiered and options.kafka:
        parser.error("Apache Kafka cannot read kstore's archives, so --tiered cannot be combined with --kafka")
    seed = random.SystemRandom().randrange(1 << 31) if options.seed is None else options.seed
    base = options.directory or Path(tempfile.mkdtemp(prefix="kstore-chaos-"))
    return Chaos(options, seed, base).run()


class Chaos:
    def __init__(self, options: argparse.Namespace, seed: int, base: Path) -> None:
        self.options = options
        self.seed = seed
        self.base = base
        self.began = time.monotonic()
        self.faults: Counter[str] = Counter()
        self.reports: list[Report] = []
        self.transactions: Counter[str] = Counter()
        self.shares: Counter[str] = Counter()
        self.has_share_groups = options.kraft or not options.kafka  # Kafka 3.9 has none.
        self.late_ends: Counter[str] = Counter()

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:7.1f}  {text}", flush=True)

    @property
    def left_s(self) -> float:
        return self.options.minutes * 60 - (time.monotonic() - self.began)

    def run(self) -> int:
        self.say(f"seed {self.seed}, {self.options.minutes:g} minutes, in {self.base}")
        number = self.options.history
        while self.left_s > 0:
            directory = self.base / f"cluster-{number}"
            try:
                number = self._cluster(directory, number)
            except (Exception, KeyboardInterrupt) as error:
                self.say(f"FAILED: {error}")
                traceback.print_exc()
                again = f"python -m tests.chaos --seed {self.seed} --history {number}"
                print(f"\nall directories and logs are in {directory}; the same faults: {again}", flush=True)
                return 1
            shutil.rmtree(directory, ignore_errors=True)
        self._sum_up()
        shutil.rmtree(self.base, ignore_errors=True)
        return 0

    def _cluster(self, directory: Path, first: int) -> int:
        """Runs several histories on one cluster, and returns the number of the next history."""
        rng = random.Random(f"{self.seed} cluster {first}")
        can_fail = why_disks_cannot_fail() is None
        kinds = [KSTORE, KSTORE, KAFKA if self.options.kafka else KSTORE]
        disks = rng.choice((1, 2))
        voters = 3 if self.options.kraft else rng.choice((1, 1, 3))
        self.say(f"a cluster of {', '.join(kinds)} with {disks} disks each, and {voters} voters")
        kind = KraftCluster if self.options.kraft else ZooKeeperCluster
        overrides = WITH_ZOOKEEPER if self.has_share_groups and not self.options.kraft else {}
        if rng.random() < 0.3:
            overrides = {**overrides, "kstore.durable": "false"}
        if self.options.tiered:
            overrides = {**overrides, **tiered.broker_settings(directory)}
        with kind(
            directory,
            kinds=kinds,
            disks=disks,
            voters=voters,
            failing_disks=can_fail,
            overrides=overrides,
            kstore_options=SCRUB,
        ) as cluster:
            if self.options.tiered:
                tiered.initialize_store(cluster)
            number = first
            while number < first + HISTORIES_OF_A_CLUSTER and (self.left_s > 0 or number == first):
                self._history(cluster, number, directory)
                number += 1
        return number

    def _history(self, cluster: Cluster, number: int, directory: Path) -> None:
        topic = f"history-{number}"
        with_java = number % JAVA_EVERY == JAVA_EVERY - 1
        with_java_transactions = number % JAVA_EVERY == 0  # never both, because a JVM needs much memory and CPU

        def load(history: History, where: Where) -> list[Worker]:
            found = full_load(history, where)
            return [*found, JavaProducer(history, number, where, directory / "java")] if with_java else found

        def load_transactions(history: History, where: Where) -> list[Worker]:
            found = transactional_load(history, where)
            return [*found, JavaTransactions(history, "java", where)] if with_java_transactions else found

        java = " with Java" if with_java else " with transactions of Java" if with_java_transactions else ""
        self.say(f"history {number}{java}")
        is_tiered = self.options.tiered
        configs = tiered.TOPIC_CONFIGS if is_tiered else {}
        if is_tiered and self.options.kraft:
            configs = configs | {"segment.bytes": str(1 << 20)}  # Kafka 4 refuses smaller segments.
        new_story = partial(Story, cluster, partitions=PARTITIONS, configs=configs)
        story = new_story(topic, load=load)
        seed = f"{self.seed} history {number}"
        faults = RandomFaults(
            topic,
            PARTITIONS,
            seed=seed,
            disks_fail=cluster.failing_disks,
            kraft=self.options.kraft,
            tiered=is_tiered,
            say=self.say,
        )
        transactions = new_story(f"{topic}-transactions", load=load_transactions)
        shares = ShareStory(cluster, f"{topic}-jobs", partitions=PARTITIONS, configs=configs)
        with story, transactions, shares if self.has_share_groups else nullcontext():
            if self.options.rolling_restarts:
                self.say(RollingRestart().begin(cluster))
                self.faults["rolling restart"] += 1
            faults.run(cluster, min(self.options.seconds, max(20.0, self.left_s)))
            heal_everything(cluster)
            self.say(f"history {number}: all is repaired, {wait_until_healed(cluster)} findings in this cluster")
        if is_tiered:
            size = sum(tiered.wait_until_archived(cluster, each.topic) for each in (story, transactions))
            self.say(f"history {number}: {size:,} bytes are archived")
        self.shares.update(shares.counts)
        self.say(f"history {number}: share group: {counted(shares.counts) or 'none'}")
        self.faults.update(faults.counts)
        self.reports.append(story.report)
        self.transactions.update(transactions.report.transactions)
        self.late_ends.update(transactions.report.late_ends)
        self.say(f"history {number}: {story.report}")
        self.say(f"history {number}: {transactions.report}")

    def _sum_up(self) -> None:
        acked, unknown = sum(each.acked for each in self.reports), sum(each.unknown for each in self.reports)
        self.say(f"seed {self.seed}: {len(self.reports)} histories, {acked} records acked, {unknown} unknown, in order")
        self.say(f"transactions: {counted(self.transactions)}, late ends: {counted(self.late_ends) or 'none'}")
        self.say(f"share groups: {counted(self.shares) or 'none'}")
        self.say("faults: " + ", ".join(f"{count} {name}" for name, count in self.faults.most_common()))
        gaps = sorted(each.longest_gap_s for each in self.reports)
        if gaps:
            self.say(f"longest gaps between two acks: median {gaps[len(gaps) // 2]:.1f} s, at most {gaps[-1]:.1f} s")


if __name__ == "__main__":
    sys.exit(main())
