<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-parent</artifactId><version>@SPRING_BOOT_3@</version><relativePath/>
  </parent>
  <groupId>sample</groupId>
  <artifactId>scala</artifactId>
  <version>1</version>
  <!-- The parent only pins JUnit, Testcontainers and the plugins. The suite compiles and runs the Scala sources itself. -->
  <properties><kafka.version>@EMBEDDED_KAFKA@</kafka.version></properties>
  <repositories>
    <repository><id>ottla</id><url>@REPOSITORY@</url></repository>
  </repositories>
  <dependencies>
    <dependency><groupId>org.scala-lang</groupId><artifactId>scala-compiler</artifactId><version>@SCALA@</version><scope>test</scope></dependency>
    <dependency><groupId>org.scalatest</groupId><artifactId>scalatest_2.13</artifactId><version>@SCALATEST@</version><scope>test</scope></dependency>
    <dependency><groupId>org.scalameta</groupId><artifactId>munit_2.13</artifactId><version>@MUNIT@</version><scope>test</scope></dependency>
    <dependency><groupId>io.github.embeddedkafka</groupId><artifactId>embedded-kafka_2.13</artifactId><version>${kafka.version}</version><scope>test</scope></dependency>
    <dependency><groupId>org.testcontainers</groupId><artifactId>kafka</artifactId><scope>test</scope></dependency>
    <dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter</artifactId><scope>test</scope></dependency>
    <dependency><groupId>ottla</groupId><artifactId>ottla-test</artifactId><version>@VERSION@</version><scope>test</scope></dependency>
  </dependencies>
</project>
