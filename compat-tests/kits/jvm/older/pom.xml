<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-parent</artifactId><version>@BOOT@</version><relativePath/>
  </parent>
  <groupId>sample</groupId>
  <artifactId>older</artifactId>
  <version>1</version>
  <properties><java.version>17</java.version></properties>
  <repositories>
    <repository><id>ottla</id><url>@REPOSITORY@</url></repository>
  </repositories>
  <dependencies>
    <dependency><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter</artifactId></dependency>
    <dependency><groupId>org.springframework.kafka</groupId><artifactId>spring-kafka</artifactId></dependency>
    <dependency><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-test</artifactId><scope>test</scope></dependency>
    <dependency><groupId>org.springframework.kafka</groupId><artifactId>spring-kafka-test</artifactId><scope>test</scope></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-streams</artifactId><version>${kafka.version}</version><classifier>test</classifier><scope>test</scope></dependency>
    <dependency><groupId>org.testcontainers</groupId><artifactId>kafka</artifactId><version>@TESTCONTAINERS@</version><scope>test</scope></dependency>
    <dependency><groupId>ottla</groupId><artifactId>ottla-test</artifactId><version>@VERSION@</version><scope>test</scope></dependency>
  </dependencies>
</project>
