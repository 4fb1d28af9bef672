<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>compat</groupId>
  <artifactId>amqp-tools</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <!-- PerfTest comes first, so that Maven selects its version of the logging library. -->
    <dependency><groupId>com.rabbitmq</groupId><artifactId>perf-test</artifactId><version>2.22.1</version></dependency>
    <dependency><groupId>com.rabbitmq</groupId><artifactId>amqp-client</artifactId><version>5.39.0</version></dependency>
  </dependencies>
</project>
