<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent><groupId>example</groupId><artifactId>examples</artifactId><version>1</version></parent>
  <artifactId>queues</artifactId>

  <properties>
    <main.class>example.Worker</main.class>
    <kafka.version>4.4.0</kafka.version>
  </properties>

  <dependencies>
    <!-- This comes first, so that Maven picks its version of slf4j-api. -->
    <dependency>
      <groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>${slf4j.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>${kafka.version}</version>
    </dependency>
  </dependencies>
</project>
