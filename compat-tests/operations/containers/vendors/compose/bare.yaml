# No setting at all.
services:
  kafka:
    image: ottla:latest
    ports: ["9092:9092"]
