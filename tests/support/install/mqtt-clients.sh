#!/bin/bash
# Installs the MQTT clients for Python into ./python, and MQTT.js into ./node_modules.
set -euo pipefail
python3 -m pip install --quiet --target python paho-mqtt==2.2.0 aiomqtt==2.5.1 gmqtt==0.10.0
npm install --prefix "$PWD" --no-audit --no-fund --no-package-lock mqtt@5.18.1
