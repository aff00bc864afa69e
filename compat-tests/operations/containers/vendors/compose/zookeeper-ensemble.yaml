# As people wrote it for Bitnami's images, with three ZooKeepers.
x-zookeeper: &zookeeper
  image: ottla:latest
  healthcheck:
    test: ["CMD", "zkServer.sh", "status"]
    interval: 1s
    retries: 60
x-broker: &broker
  image: ottla:latest
  depends_on: [zookeeper-1, zookeeper-2, zookeeper-3]
x-settings: &settings
  ALLOW_PLAINTEXT_LISTENER: "yes"
  KAFKA_CFG_ZOOKEEPER_CONNECT: zookeeper-1:2181,zookeeper-2:2181,zookeeper-3:2181
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CFG_DEFAULT_REPLICATION_FACTOR: 2
  KAFKA_CFG_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
services:
  zookeeper-1:
    <<: *zookeeper
    environment:
      - ALLOW_ANONYMOUS_LOGIN=yes
      - ZOO_SERVER_ID=1
      - ZOO_SERVERS=0.0.0.0:2888:3888,zookeeper-2:2888:3888,zookeeper-3:2888:3888
    volumes: ["zookeeper-1:/bitnami/zookeeper"]
  zookeeper-2:
    <<: *zookeeper
    command: zkServer.sh start-foreground
    environment:
      - ALLOW_ANONYMOUS_LOGIN=yes
      - ZOO_SERVER_ID=2
      - ZOO_SERVERS=zookeeper-1:2888:3888,0.0.0.0:2888:3888,zookeeper-3:2888:3888
    volumes: ["zookeeper-2:/bitnami/zookeeper"]
  zookeeper-3:
    <<: *zookeeper
    command: zookeeper-server-start.sh config/zookeeper.properties
    environment:
      - ALLOW_ANONYMOUS_LOGIN=yes
      - ZOO_SERVER_ID=3
      - ZOO_SERVERS=zookeeper-1:2888:3888,zookeeper-2:2888:3888,0.0.0.0:2888:3888
    volumes: ["zookeeper-3:/bitnami/zookeeper"]
  kafka-1:
    <<: *broker
    ports: ["9092:9092"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 1
      KAFKA_CFG_LISTENERS: INTERNAL://:19092,EXTERNAL://:9092
      KAFKA_CFG_ADVERTISED_LISTENERS: INTERNAL://kafka-1:19092,EXTERNAL://localhost:9092
    volumes: ["kafka-1:/bitnami"]
  kafka-2:
    <<: *broker
    ports: ["9093:9093"]
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_CFG_LISTENERS: INTERNAL://:19092,EXTERNAL://:9093
      KAFKA_CFG_ADVERTISED_LISTENERS: INTERNAL://kafka-2:19092,EXTERNAL://localhost:9093
    volumes: ["kafka-2:/bitnami"]
  topics:
    image: ottla:latest
    depends_on:
      kafka-1: { condition: service_healthy }
      kafka-2: { condition: service_healthy }
    command: kafka-topics.sh --bootstrap-server kafka-1:19092 --create --if-not-exists --topic orders --partitions 6
volumes:
  zookeeper-1:
  zookeeper-2:
  zookeeper-3:
  kafka-1:
  kafka-2:
