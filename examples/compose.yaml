# A broker on localhost:9092 for the host and on kafka:19092 for other services, and the console.
#
#   docker compose -f examples/compose.yaml up
#
# The console prints an address with a token. Open it with localhost as the host: http://localhost:8092/#token=...
name: kstore

services:
  kafka:
    build: ..
    stop_grace_period: 2m
    ports:
      - 127.0.0.1:9092:9092
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:19092,HOST://127.0.0.1:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
    volumes:
      - data:/var/lib/kafka/data

  console:
    build: ..
    command: kstore console --bootstrap-server kafka:19092 --listen 0.0.0.0:8092 --write
    ports:
      - 127.0.0.1:8092:8092
    healthcheck:
      test: nc -z localhost 8092
    depends_on:
      - kafka

volumes:
  data:
