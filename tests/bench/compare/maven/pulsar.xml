<!-- The comparison measures the latest release, whichever one the compatibility tests use. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>bench</groupId>
  <artifactId>pulsar</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencyManagement>
    <!-- Otherwise Maven picks annotations that are too old for the rest of Jackson. -->
    <dependencies>
      <dependency><groupId>com.fasterxml.jackson</groupId><artifactId>jackson-bom</artifactId><version>2.21.9</version><type>pom</type><scope>import</scope></dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <dependency>
      <groupId>org.apache.pulsar</groupId><artifactId>pulsar-broker</artifactId><version>5.0.2</version>
      <!-- BookKeeper's stream storage, which stays turned off, needs a jar of tests that Maven cannot resolve. -->
      <exclusions>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>stream-storage-service-impl</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>statelib</artifactId></exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
