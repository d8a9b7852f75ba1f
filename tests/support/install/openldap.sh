#!/bin/bash
# Unpacks Debian's OpenLDAP server and tools, and the libraries that the machine lacks, into the current directory. Installing the
# package would start it as a service.
set -euo pipefail
apt-get download slapd ldap-utils || { apt-get update && apt-get download slapd ldap-utils; }
for library in $(dpkg-deb --field slapd_*.deb Depends | tr ',' '\n' | awk '$1 ~ /^lib/ { print $1 }'); do
  # The server needs its own version of libldap, and the machine may have an older one.
  if [[ $library == libldap* ]] || ! dpkg-query --status "$library" &>/dev/null; then
    apt-get download "$library" || true
  fi
done
for package in ./*.deb; do
  dpkg --extract "$package" .
done
rm ./*.deb
