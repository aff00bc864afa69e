# Three nodes, each a broker and a controller. Programs on the host connect to 127.0.0.1:9092, other
# services to kafka-1:19092. By default a topic has three replicas, and stays writable with one node down.

x-node: &node
  image: ottla:latest
  read_only: true
  mem_limit: 256m
  # A node is healthy once it has joined the others, so none of them may wait for another's health.
  healthcheck:
    test: ["CMD", "ottla", "healthcheck"]
    interval: 2s
    retries: 30

x-settings: &settings
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_LISTENERS: HOST://:9092,NETWORK://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,NETWORK:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: NETWORK
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: "0"

services:
  kafka-1:
    <<: *node
    # The nodes have no authentication, so only this host may reach them. 9664 is /health and /metrics.
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9664:9664"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:9092,NETWORK://kafka-1:19092
    volumes: ["data-1:/var/lib/kafka/data"]

  kafka-2:
    <<: *node
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9665:9664"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:9093,NETWORK://kafka-2:19092
    volumes: ["data-2:/var/lib/kafka/data"]

  kafka-3:
    <<: *node
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9666:9664"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:9094,NETWORK://kafka-3:19092
    volumes: ["data-3:/var/lib/kafka/data"]

  # Topics are created when all three nodes are up, so that each leads a third of the partitions.
  topics:
    image: ottla:latest
    depends_on:
      kafka-1: { condition: service_healthy }
      kafka-2: { condition: service_healthy }
      kafka-3: { condition: service_healthy }
    healthcheck: { disable: true }
    command: kafka-topics --bootstrap-server kafka-1:19092 --create --if-not-exists --topic orders --partitions 6

volumes:
  data-1:
  data-2:
  data-3:
