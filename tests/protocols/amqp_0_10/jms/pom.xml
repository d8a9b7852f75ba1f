<?xml version="1.0" encoding="UTF-8"?>
<!-- What the programs with Apache Qpid's JMS client over AMQP 0-10 stand on. They are run from their sources, so nothing is
     built here: cargo xtask test copies the archives into target/test-jms, of each version that it names. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>fairlead.tests</groupId>
  <artifactId>jms-over-0-10</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <client>6.4.0</client>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.qpid</groupId>
      <artifactId>qpid-client</artifactId>
      <version>${client}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.geronimo.specs</groupId>
      <artifactId>geronimo-jms_1.1_spec</artifactId>
      <version>1.1.1</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>1.7.36</version>
    </dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
    </plugins>
  </build>
</project>
