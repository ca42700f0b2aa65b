"""Copies the topic input to output, and ends at the first error. Arguments: BOOTSTRAP TOKEN_URL."""

import sys

from confluent_kafka import Consumer, Producer

config = {
    "bootstrap.servers": sys.argv[1],
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "OAUTHBEARER",
    "sasl.oauthbearer.method": "oidc",
    "sasl.oauthbearer.token.endpoint.url": sys.argv[2],
    "sasl.oauthbearer.client.id": "app",
    "sasl.oauthbearer.client.secret": "secret",
}
consumer = Consumer(config | {"group.id": "copier", "auto.offset.reset": "earliest"})
producer = Producer(config | {"enable.idempotence": True})
consumer.subscribe(["input"])
while True:
    if (message := consumer.poll(1)) is not None:
        assert message.error() is None, message.error()
        producer.produce("output", message.value(), on_delivery=lambda error, _: error and sys.exit(str(error)))
    producer.poll(0)
