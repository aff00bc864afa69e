<?xml version="1.0" encoding="UTF-8"?>
<!-- `mvn install` has `build` put ottla:ottla-test and this machine's binary into the local repository. This pom is not installed. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>ottla</groupId>
  <artifactId>installer</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <maven.install.skip>true</maven.install.skip>
    <ottla.repository>${settings.localRepository}</ottla.repository>
  </properties>
  <build>
    <plugins>
      <plugin>
        <groupId>org.codehaus.mojo</groupId><artifactId>exec-maven-plugin</artifactId><version>3.5.0</version>
        <executions>
          <execution>
            <phase>install</phase>
            <goals><goal>exec</goal></goals>
            <configuration>
              <executable>python3</executable>
              <arguments>
                <argument>build</argument>
                <argument>--from-clone</argument>
                <argument>--output=${ottla.repository}</argument>
              </arguments>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
