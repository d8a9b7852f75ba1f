#!/bin/bash
# seaweedfs.sh VERSION: installs SeaweedFS, an S3-compatible server, from conda-forge into ./environment.
set -euo pipefail
micromamba create --yes --quiet --prefix "$PWD/environment" --override-channels --channel conda-forge "seaweedfs=$1"
