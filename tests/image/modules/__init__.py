"""Programs that start the image with the Kafka modules of Testcontainers. `python -m tests.image.modules` builds them.

Each prints `starting`, then `address HOST:PORT`, and removes its container when its input ends.
"""

import sys
from pathlib import Path

from tests.judge.home import cache_directory

SOURCES = Path(__file__).parent
BUILT = cache_directory() / "testcontainers"
JAVA = ("java", "-XX:TieredStopAtLevel=1", "-cp", f"{BUILT}:{BUILT}/jars/*", "StartKafka")
PYTHON = (sys.executable, str(SOURCES / "start_kafka.py"))
# The name of the image follows.
COMMANDS = {
    "java": (*JAVA, "apache"),
    "java-confluent": (*JAVA, "confluent"),
    "java-deprecated": (*JAVA, "deprecated"),
    "go": (str(BUILT / "start-kafka"),),
    "python": (*PYTHON, "default"),
    "python-kraft": (*PYTHON, "kraft"),
}
