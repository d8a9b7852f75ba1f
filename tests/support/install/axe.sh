#!/bin/bash
# axe.sh VERSION: installs axe-core, which has no dependencies, into ./node_modules.
set -euo pipefail
npm install --prefix "$PWD" --no-audit --no-fund --no-package-lock "axe-core@$1"
