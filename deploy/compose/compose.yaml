# One broker. Programs on the host connect to 127.0.0.1:9092, other services to kafka:9092.
services:
  kafka:
    image: ottla:latest
    ports:
      # The broker has no authentication, so only this host may reach it.
      - "127.0.0.1:9092:9092"
      # /health and /metrics
      - "127.0.0.1:9664:9664"
    environment:
      OTTLA_TOPICS: |
        orders:3
        customers:1:cleanup.policy=compact
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: "0"
    volumes:
      - data:/var/lib/kafka/data
    read_only: true
    mem_limit: 256m

volumes:
  data:
