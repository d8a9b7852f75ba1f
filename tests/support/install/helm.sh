#!/bin/bash
# helm.sh VERSION: installs Helm from conda-forge into ./environment.
set -euo pipefail
micromamba create --yes --quiet --prefix "$PWD/environment" --override-channels --channel conda-forge "kubernetes-helm=$1"
