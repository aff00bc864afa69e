<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the jars that the probes are compiled against: the client's, for its request and response classes. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>compat</groupId>
  <artifactId>probes</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>${kafka}</version></dependency>
  </dependencies>
</project>
