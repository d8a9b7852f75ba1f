#!/bin/sh
# Creates the user and the data directory, and starts or restarts the service.
set -e

case $1 in
  configure | abort-upgrade | abort-deconfigure | abort-remove) ;;
  *) exit 0 ;;
esac

adduser --system --group --quiet --home /nonexistent --no-create-home fairlead
# The configuration can contain passwords. An override that the administrator has set is kept.
if ! dpkg-statoverride --list /etc/fairlead >/dev/null; then
  dpkg-statoverride --update --add root fairlead 0750 /etc/fairlead
fi
if [ ! -e /var/lib/fairlead ]; then
  install -d -m 0700 -o fairlead -g fairlead /var/lib/fairlead
fi

# This is also true for a new installation. A service that the administrator has disabled stays disabled.
if deb-systemd-helper --quiet was-enabled fairlead.service; then
  deb-systemd-helper enable fairlead.service >/dev/null || true
else
  deb-systemd-helper update-state fairlead.service >/dev/null || true
fi

if [ -d /run/systemd/system ]; then
  systemctl --system daemon-reload || true
  # A port that is in use or an invalid configuration must not leave the package half installed.
  deb-systemd-invoke restart fairlead.service ||
    echo 'fairlead is installed, but the service did not start; see: journalctl -u fairlead' >&2
fi
