# As people wrote it for Confluent's images before version 8. Only the brokers have volumes.
x-broker: &broker
  image: ottla:latest
  depends_on:
    zookeeper: { condition: service_healthy }
x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:32181
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
services:
  zookeeper:
    image: ottla:latest
    environment:
      ZOOKEEPER_CLIENT_PORT: 32181
      ZOOKEEPER_TICK_TIME: 2000
    healthcheck:
      test: echo ruok | nc -w 2 localhost 32181 | grep -q imok
      interval: 1s
      retries: 60
  kafka-1:
    <<: *broker
    command: sh -c "/etc/confluent/docker/run"
    ports: ["9092:9092"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:9092
    volumes: ["kafka-1:/var/lib/kafka/data"]
  kafka-2:
    <<: *broker
    ports: ["9093:9093"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:9093
      KAFKA_CREATE_TOPICS: orders:6:2
    volumes: ["kafka-2:/var/lib/kafka/data"]
volumes:
  kafka-1:
  kafka-2:
