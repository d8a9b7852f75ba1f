#!/bin/bash
# earlier-operator.sh COMMIT: builds the operator of that commit as ./fairlead-operator, and copies its charts to ./charts.
# It needs the project's git history.
set -euo pipefail
mkdir source
git -C "$(dirname "$0")/../../.." archive "$1" | tar --extract --directory source
CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0 \
  cargo build --locked --manifest-path source/Cargo.toml --target-dir source/target --package fairlead-operator
mv source/target/debug/fairlead-operator source/charts .
rm -r source
