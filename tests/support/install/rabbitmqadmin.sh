#!/bin/bash
# rabbitmqadmin.sh VERSION: builds RabbitMQ's second command-line tool into ./bin.
set -euo pipefail
cargo install --debug --locked --root . "rabbitmqadmin@$1"
