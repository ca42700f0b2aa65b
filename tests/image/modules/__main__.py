import subprocess
import sys

from tests.image.modules import BUILT, SOURCES

for command in (
    (sys.executable, "-m", "pip", "install", "--quiet", "testcontainers==4.15.0"),
    ("mvn", "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={BUILT}/jars"),
    ("javac", "-cp", f"{BUILT}/jars/*", "-d", str(BUILT), "StartKafka.java"),
    ("go", "build", "-buildvcs=false", "-o", str(BUILT / "start-kafka")),
):
    subprocess.run(command, cwd=SOURCES, check=True)
