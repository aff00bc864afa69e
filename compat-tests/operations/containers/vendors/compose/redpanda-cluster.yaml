# Three nodes as people write them for Redpanda: without ids, and the first does not know of the others.
services:
  redpanda-0:
    image: ottla:latest
    command: >-
      redpanda start --overprovisioned --check=false
      --kafka-addr OUTSIDE://0.0.0.0:9092,PLAINTEXT://0.0.0.0:29092
      --advertise-kafka-addr OUTSIDE://localhost:9092,PLAINTEXT://redpanda-0:29092
      --rpc-addr 0.0.0.0:33145 --advertise-rpc-addr redpanda-0:33145
    ports: ["9092:9092"]
  redpanda-1:
    image: ottla:latest
    command: >-
      redpanda start --overprovisioned --check=false --seeds redpanda-0:33145
      --kafka-addr OUTSIDE://0.0.0.0:9093,PLAINTEXT://0.0.0.0:29092
      --advertise-kafka-addr OUTSIDE://localhost:9093,PLAINTEXT://redpanda-1:29092
      --rpc-addr 0.0.0.0:33145 --advertise-rpc-addr redpanda-1:33145
    ports: ["9093:9093"]
  redpanda-2:
    image: ottla:latest
    command: >-
      redpanda start --overprovisioned --check=false --seeds redpanda-0:33145
      --kafka-addr OUTSIDE://0.0.0.0:9094,PLAINTEXT://0.0.0.0:29092
      --advertise-kafka-addr OUTSIDE://localhost:9094,PLAINTEXT://redpanda-2:29092
      --rpc-addr 0.0.0.0:33145 --advertise-rpc-addr redpanda-2:33145
    ports: ["9094:9094", "8081:8081"]
    healthcheck:
      test: ["CMD", "curl", "-f", "localhost:9644/v1/status/ready"]
      retries: 60
