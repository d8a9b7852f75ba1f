#!/bin/bash
# Unpacks Debian's RabbitMQ into the current directory. Installing it would start it as a service, so only Erlang is installed.
set -euo pipefail
apt-get update
apt-cache depends rabbitmq-server | grep -o 'Depends: erlang-.*' | cut -d' ' -f2 | xargs apt-get install --yes --no-install-recommends
apt-get download rabbitmq-server
dpkg --extract rabbitmq-server_*.deb .
rm rabbitmq-server_*.deb
