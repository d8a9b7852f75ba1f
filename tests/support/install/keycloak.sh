#!/bin/bash
# keycloak.sh VERSION: unpacks Keycloak's distribution from Maven Central into ./keycloak-VERSION.
set -euo pipefail
mvn --quiet --batch-mode dependency:copy "-Dartifact=org.keycloak:keycloak-quarkus-dist:$1:tar.gz" -DoutputDirectory=.
tar --extract --file keycloak-quarkus-dist-*.tar.gz
rm keycloak-quarkus-dist-*.tar.gz
