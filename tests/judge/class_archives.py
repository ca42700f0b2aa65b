"""Builds an archive of Java classes (AppCDS) for each Kafka version. With it a JVM starts in half the CPU time.

    python -m tests.judge.class_archives

A short run of brokers and tools lists the classes that they load. Without the archives the tests only take longer.
"""

import os
import re
import subprocess
import tempfile
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from pathlib import Path

from tests.judge import home
from tests.judge.java import JudgeError, class_archive
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.tools import KafkaTools

JUDGES = (home.VERSIONS[0], home.KAFKA_4)


def use(broker: KafkaBroker, tools: KafkaTools) -> None:
    with broker:
        tools.topics(broker.bootstrap, "--create", "--topic", "t")
        tools.console_producer(broker.bootstrap, "t", "one\n")
        tools.console_consumer(broker.bootstrap, "t", "--from-beginning", "--max-messages", 1)
        tools.configs(broker.bootstrap, "--describe", "--topic", "t")
        broker.stop()
    tools.dump_log(*broker.partition_directory("t").glob("*.log"))


def loaded_classes(version: str, directory: Path) -> list[str]:
    """The lines of the class lists of all JVMs of a short run, each once."""
    os.environ["JAVA_TOOL_OPTIONS"] = f"-XX:DumpLoadedClassList={directory}/%p.classes"
    with closing(KafkaTools(version)) as tools:
        use(KafkaBroker(version, directory / "kraft"), tools)
        if version.startswith("3."):
            with ZooKeeper(directory / "zookeeper") as zookeeper:
                use(KafkaBroker(version, directory / "with-zookeeper", zookeeper=zookeeper), tools)
    del os.environ["JAVA_TOOL_OPTIONS"]
    # A killed JVM may leave half a line. Ids hold only within one list, and only classes with a source need them.
    lines = (line for file in directory.glob("*.classes") for line in file.read_text().split("\n")[:-1])
    return list(dict.fromkeys(re.sub(r" id: \d+$", "", line) for line in lines if " source: " not in line))


def build(version: str) -> None:
    archive = class_archive(version)
    print(f"set-up: archiving the classes of Kafka {version} in {archive}", flush=True)
    staging = archive.with_suffix(f".{os.getpid()}")
    with tempfile.TemporaryDirectory() as directory:
        listed = Path(directory, "all")
        listed.write_text("\n".join([*loaded_classes(version, Path(directory)), ""]))
        command = ["java", "-Xshare:dump", f"-XX:SharedClassListFile={listed}", f"-XX:SharedArchiveFile={staging}"]
        done = subprocess.run([*command, "-cp", f"{home.jar_directory(version)}/*"], capture_output=True, text=True)
    if done.returncode:
        raise JudgeError(f"java -Xshare:dump: {done.stdout[-2000:]}\n{done.stderr}")
    staging.replace(archive)


def main() -> None:
    if home.why_kafka_cannot_run() is None:
        with ProcessPoolExecutor() as pool:
            list(pool.map(build, [version for version in JUDGES if not class_archive(version).exists()]))


if __name__ == "__main__":
    main()
