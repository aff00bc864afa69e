apiVersion: v2
name: ottla
description: A broker that speaks the Kafka wire protocol, as one node or a cluster
version: 0.5.0
appVersion: 0.5.0
