apiVersion: v2
name: ottla
description: A broker that speaks the Kafka wire protocol, as one node or a cluster
version: 0.6.0-dev
appVersion: 0.6.0-dev
