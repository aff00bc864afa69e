<?xml version="1.0" encoding="UTF-8"?>
<!-- The smallest application for which Quarkus starts a Kafka. ../setup.sh fills in the versions. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>compat</groupId>
  <artifactId>quarkus-starter</artifactId>
  <version>1</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <argLine>-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.util.logging.manager=org.jboss.logmanager.LogManager</argLine>
  </properties>
  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>io.quarkus.platform</groupId><artifactId>quarkus-bom</artifactId><version>@QUARKUS@</version>
        <type>pom</type><scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <dependency><groupId>io.quarkus</groupId><artifactId>quarkus-kafka-client</artifactId></dependency>
    <dependency><groupId>io.quarkus</groupId><artifactId>quarkus-junit</artifactId><scope>test</scope></dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin><artifactId>maven-resources-plugin</artifactId><version>@MAVEN_RESOURCES_PLUGIN@</version></plugin>
      <plugin><artifactId>maven-compiler-plugin</artifactId><version>@MAVEN_COMPILER_PLUGIN@</version></plugin>
      <plugin><artifactId>maven-surefire-plugin</artifactId><version>@MAVEN_SUREFIRE_PLUGIN@</version></plugin>
    </plugins>
  </build>
</project>
