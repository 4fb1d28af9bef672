<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>4.2.1</version>
  </parent>
  <groupId>compat</groupId>
  <artifactId>jms</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-jms</artifactId></dependency>
    <dependency><groupId>com.rabbitmq.jms</groupId><artifactId>rabbitmq-jms</artifactId><version>3.7.0</version></dependency>
  </dependencies>
</project>
