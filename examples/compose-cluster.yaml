# Three brokers on localhost:9091 to 9093 for the host, and on kafka-1:19092 and so on for other services.
#
#   docker compose -f examples/compose-cluster.yaml up
#
# kstore is no KRaft controller for other nodes, so the brokers meet in ZooKeeper.
# docs/cluster/setup.md has the other choice.
name: kstore-cluster

x-broker: &broker
  build: ..
  restart: on-failure
  stop_grace_period: 2m
  depends_on:
    - zookeeper

x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_GROUP_COORDINATOR_REBALANCE_PROTOCOLS: classic,consumer,share

services:
  zookeeper:
    image: docker.io/library/zookeeper:3.9
    volumes:
      - zookeeper-data:/data
      - zookeeper-log:/datalog

  kafka-1:
    <<: *broker
    ports:
      - 127.0.0.1:9091:9091
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,HOST://127.0.0.1:9091
    volumes:
      - data-1:/var/lib/kafka/data

  kafka-2:
    <<: *broker
    ports:
      - 127.0.0.1:9092:9092
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,HOST://127.0.0.1:9092
    volumes:
      - data-2:/var/lib/kafka/data

  kafka-3:
    <<: *broker
    ports:
      - 127.0.0.1:9093:9093
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,HOST://127.0.0.1:9093
    volumes:
      - data-3:/var/lib/kafka/data

volumes:
  zookeeper-data:
  zookeeper-log:
  data-1:
  data-2:
  data-3:
