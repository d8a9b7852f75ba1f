#!/bin/bash
# rabbitmq.sh VERSION: installs RabbitMQ and its Erlang from conda-forge into ./environment.
set -euo pipefail
micromamba create --yes --quiet --prefix "$PWD/environment" --override-channels --channel conda-forge "rabbitmq-server=$1"
