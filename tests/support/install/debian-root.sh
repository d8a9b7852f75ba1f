#!/bin/bash
# debian-root.sh RELEASE: writes ./root.tar, a minimal Debian system with systemd and the dependencies of Fairlead's package.
set -euo pipefail
mmdebstrap --variant=essential --include=systemd,adduser,procps "$1" root.tar
