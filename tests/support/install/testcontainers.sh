#!/bin/bash
# Installs the RabbitMQ modules of Testcontainers: for Python into ./python, for Node into ./node_modules, and for Go as
# the dependencies of a module in this directory. A module in the repository would make CI compile Docker's client.
set -euo pipefail
python3 -m pip install --quiet --target python 'testcontainers[rabbitmq]==4.16.0'
npm install --prefix "$PWD" --no-audit --no-fund --no-package-lock @testcontainers/rabbitmq@12.2.2
go mod init fairlead.test/testcontainers
go get github.com/testcontainers/testcontainers-go/modules/rabbitmq@v0.45.0
go build github.com/testcontainers/testcontainers-go/modules/rabbitmq
