"""The settings of brokers whose remote storage is a directory. Kafka 4.4 needs the plugin of its own tests for that."""

import os
import shutil
import subprocess
from pathlib import Path

from tests.judge import home

VERSION = "4.4.0"
ENABLED = {"remote.log.storage.system.enable": "true"}


def plugin_directory() -> Path:
    """Fetches the jars at the first call."""
    target = home.cache_directory() / f"tiered-plugin-{VERSION}"
    if not target.exists():
        staging = target.with_name(f"{target.name}.{os.getpid()}")
        for name in ("kafka-storage", "kafka-clients"):
            artifact = f"-Dartifact=org.apache.kafka:{name}:{VERSION}:jar:test-fixtures"
            subprocess.run(["mvn", "-q", "-B", "dependency:copy", artifact, f"-DoutputDirectory={staging}"], check=True)
        shutil.rmtree(staging) if target.exists() else staging.rename(target)
    return target


def kafka_settings(store: Path) -> dict[str, str]:
    return ENABLED | {
        "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        "remote.log.storage.manager.class.path": f"{plugin_directory()}/*",
        "rsm.config.dir": str(store),
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
        "rlmm.config.remote.log.metadata.topic.min.isr": "1",
        "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
        "remote.log.manager.task.interval.ms": "500",
        "log.retention.check.interval.ms": "500",
        "log.initial.task.delay.ms": "100",
    }


def kstore_settings(store: Path) -> dict[str, str]:
    return ENABLED | {"rsm.config.url": store.as_uri()}
