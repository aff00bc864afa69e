# As people write it for Redpanda: an option and its value in one word, two addresses of each kind, and a helper whose
# command is for rpk.
services:
  redpanda:
    image: ottla:latest
    command:
      - redpanda start
      - --mode dev-container
      - --smp
      - "1"
      - --memory=1G
      - --kafka-addr inside://0.0.0.0:29092,outside://0.0.0.0:19092
      - --advertise-kafka-addr inside://redpanda:29092,outside://localhost:19092
      - --schema-registry-addr inside://0.0.0.0:8081,outside://0.0.0.0:18081
      - --pandaproxy-addr inside://0.0.0.0:8082,outside://0.0.0.0:18082
      - --advertise-pandaproxy-addr inside://redpanda:8082,outside://localhost:18082
      - --rpc-addr redpanda:33145
      - --advertise-rpc-addr redpanda:33145
    ports: ["19092:19092", "18081:18081", "19644:9644"]
    volumes: ["data:/var/lib/redpanda/data"]
    healthcheck:
      test: ["CMD-SHELL", "rpk cluster health | grep -E 'Healthy:.+true'"]
      retries: 60
  topics:
    image: ottla:latest
    depends_on:
      redpanda: {condition: service_healthy}
    command: topic create orders -p 3 --brokers redpanda:29092
volumes:
  data:
