<?xml version="1.0" encoding="UTF-8"?>
<!-- Downloads RocketMQ's client for the examples; see Clients.java. Version 4.9.8 works too, together with rocketmq-acl. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>balsa</groupId>
  <artifactId>rocketmq-examples</artifactId>
  <version>1</version>
  <packaging>pom</packaging>

  <dependencies>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-client</artifactId>
      <version>5.3.3</version>
    </dependency>
  </dependencies>
</project>
