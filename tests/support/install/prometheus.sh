#!/bin/bash
# Unpacks Debian's Prometheus into the current directory. Installing the package would start it as a service.
set -euo pipefail
apt-get download prometheus || { apt-get update && apt-get download prometheus; }
dpkg --extract prometheus_*.deb .
rm prometheus_*.deb
