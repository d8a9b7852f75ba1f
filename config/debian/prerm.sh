#!/bin/sh
# Stops the service before its removal. During an upgrade, the broker keeps running until postinst restarts it.
set -e

if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
  deb-systemd-invoke stop fairlead.service || true
fi
