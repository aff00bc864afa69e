# As people write it for confluentinc/cp-schema-registry, with OTTLA_REGISTRY added to the broker.
services:
  kafka:
    image: ottla:latest
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      OTTLA_REGISTRY: "true"
  schema-registry:
    image: ottla:latest
    ports: ["8081:8081"]
    environment:
      SCHEMA_REGISTRY_HOST_NAME: schema-registry
      SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: PLAINTEXT_HOST://localhost:9092,kafka:29092
      SCHEMA_REGISTRY_LISTENERS: http://schema-registry:8081,http://localhost:8081
    healthcheck:
      test: ["CMD", "curl", "-f", "http://localhost:8081/subjects"]
      retries: 60
  client:
    image: ottla:latest
    depends_on:
      schema-registry: {condition: service_healthy}
    entrypoint: ["/bin/sh", "-ec"]
    command:
      - |
        cub sr-ready schema-registry 8081 60
        set -- --bootstrap-server kafka:29092 --topic greetings --property schema.registry.url=http://schema-registry:8081
        echo '"hello"' | kafka-avro-console-producer "$$@" --property value.schema='"string"'
        kafka-avro-console-consumer "$$@" --from-beginning --max-messages 1
