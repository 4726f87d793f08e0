<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
    <modelVersion>4.0.0</modelVersion>
    <parent>
        <groupId>io.github.ordered-outbox</groupId>
        <artifactId>ordered-outbox-parent</artifactId>
        <version>0.11.0</version>
    </parent>
    <artifactId>ordered-outbox</artifactId>
    <name>ordered-outbox</name>
    <description>Enqueue and handle the events of ordered-outbox with JDBC</description>

    <dependencies>
        <!-- Stays at 3.1: a later one fails with the jackson-annotations that Spring Boot 3.5 selects. -->
        <dependency>
            <groupId>tools.jackson.core</groupId>
            <artifactId>jackson-databind</artifactId>
        </dependency>
        <dependency>
            <groupId>com.standardwebhooks</groupId>
            <artifactId>standardwebhooks</artifactId>
            <version>1.3.0</version>
        </dependency>
        <dependency>
            <groupId>io.opentelemetry</groupId>
            <artifactId>opentelemetry-api</artifactId>
            <optional>true</optional>
        </dependency>
        <dependency>
            <groupId>org.flywaydb</groupId>
            <artifactId>flyway-core</artifactId>
            <optional>true</optional>
        </dependency>
    </dependencies>

    <build>
        <resources>
            <resource>
                <directory>${checkout}/clients/go/sql</directory>
                <targetPath>io/github/orderedoutbox</targetPath>
            </resource>
            <resource>
                <directory>${checkout}</directory>
                <includes>
                    <include>LICENSE-*</include>
                </includes>
                <targetPath>META-INF</targetPath>
            </resource>
        </resources>
    </build>
</project>
