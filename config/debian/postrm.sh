#!/bin/sh
# Cleans up after a removal. Even a purge keeps the messages, and the user who owns them.
set -e

if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
  systemctl --system daemon-reload || true
fi

if [ "$1" = purge ]; then
  if command -v deb-systemd-helper >/dev/null; then
    deb-systemd-helper purge fairlead.service >/dev/null || true
  fi
  if dpkg-statoverride --list /etc/fairlead >/dev/null; then
    dpkg-statoverride --remove /etc/fairlead
  fi
  if [ -d /var/lib/fairlead ] && ! rmdir /var/lib/fairlead 2>/dev/null; then
    echo 'The data in /var/lib/fairlead was kept. Delete that directory if you no longer need the messages.'
  fi
fi
