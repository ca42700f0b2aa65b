import sys

from testcontainers.community.kafka import KafkaContainer

_, mode, image = sys.argv
container = KafkaContainer(image)
print("starting", flush=True)
with container.with_kraft() if mode == "kraft" else container as kafka:
    print("address", kafka.get_bootstrap_server(), flush=True)
    sys.stdin.read()
