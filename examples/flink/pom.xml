<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent><groupId>example</groupId><artifactId>examples</artifactId><version>1</version></parent>
  <artifactId>flink</artifactId>

  <properties>
    <main.class>example.UppercaseJob</main.class>
    <flink.version>2.2.1</flink.version>
    <flink.connector.kafka.version>5.0.0-2.2</flink.connector.kafka.version>
    <maven.test.skip>true</maven.test.skip>
  </properties>

  <dependencies>
    <!-- This comes first, so that Maven picks its version of slf4j-api. -->
    <dependency>
      <groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>${slf4j.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.flink</groupId><artifactId>flink-streaming-java</artifactId><version>${flink.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.flink</groupId><artifactId>flink-clients</artifactId><version>${flink.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.flink</groupId><artifactId>flink-connector-base</artifactId><version>${flink.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.flink</groupId><artifactId>flink-connector-kafka</artifactId><version>${flink.connector.kafka.version}</version>
    </dependency>
  </dependencies>

  <profiles>
    <!-- Only a build with -Pkit runs the test, so the others need no installed kit. -->
    <profile>
      <id>kit</id>
      <properties><maven.test.skip>false</maven.test.skip></properties>
      <dependencies>
        <dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter</artifactId><version>6.1.3</version><scope>test</scope></dependency>
        <dependency><groupId>ottla</groupId><artifactId>ottla-test</artifactId><version>0.6.0-dev</version><scope>test</scope></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
