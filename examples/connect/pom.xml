<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent><groupId>example</groupId><artifactId>examples</artifactId><version>1</version></parent>
  <artifactId>connect</artifactId>

  <properties>
    <main.class>org.apache.kafka.connect.cli.ConnectDistributed</main.class>
    <kafka.connect.version>4.3.1</kafka.connect.version>
  </properties>

  <dependencies>
    <!-- This comes first, so that Maven picks its version of slf4j-api. -->
    <dependency>
      <groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>${slf4j.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>connect-runtime</artifactId><version>${kafka.connect.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>connect-file</artifactId><version>${kafka.connect.version}</version>
    </dependency>
  </dependencies>
</project>
