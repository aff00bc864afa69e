<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the jars of Testcontainers' Kafka and Redpanda modules; ../setup.sh copies them. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>compat</groupId>
  <artifactId>testcontainers-starter</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>${slf4j}</version></dependency>
    <dependency><groupId>org.testcontainers</groupId><artifactId>testcontainers-kafka</artifactId><version>${testcontainers}</version></dependency>
    <dependency><groupId>org.testcontainers</groupId><artifactId>testcontainers-redpanda</artifactId><version>${testcontainers}</version></dependency>
  </dependencies>
</project>
