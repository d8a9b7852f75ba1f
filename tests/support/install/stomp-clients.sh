#!/bin/bash
# Installs the third-party STOMP clients: stomp.py into ./python, stompjs into ./node_modules, and Spring's broker relay
# with a web server into ./java. The Maven project is part of this script, so that a new version causes a new installation.
set -euo pipefail

python3 -m pip install --quiet --target python stomp.py==9.0.0
npm install --prefix "$PWD" --no-audit --no-fund --no-package-lock @stomp/stompjs@7.5.0 ws@8.23.4

dependency() {
    echo "<dependency><groupId>$1</groupId><artifactId>$2</artifactId><version>$3</version></dependency>"
}

cat > pom.xml <<END
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>fairlead.tests</groupId>
  <artifactId>stomp-relay</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    $(dependency org.springframework spring-websocket 7.1.1)
    $(dependency org.springframework spring-messaging 7.1.1)
    $(dependency org.springframework spring-webmvc 7.1.1)
    $(dependency io.projectreactor.netty reactor-netty-http 1.4.1)
    $(dependency org.apache.tomcat.embed tomcat-embed-websocket 11.0.30)
  </dependencies>
</project>
END
mvn --quiet --batch-mode org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory=java
