#!/bin/bash
# Usage: image.sh DOCKERFILE DIRECTORY NAME ARCHIVE [ADDRESS]
#
# Builds the image NAME from DIRECTORY, which also replaces the Dockerfile's "build" stage. Uses Docker if its daemon is
# running, and buildah otherwise. Writes the image to ARCHIVE, in a format that `docker load` and containerd can read.
# If ADDRESS (REGISTRY/PATH:TAG) is given, also pushes the image, with the credentials from `docker login` or
# `buildah login`.
set -euo pipefail
dockerfile=$(realpath "$1") folder=$(realpath "$2") name=$3 archive=$(realpath "$4") address=${5:-}
rm -f "$archive"

if docker version &>/dev/null; then
  docker build --quiet --build-context build="$folder" --file "$dockerfile" --tag "$name" "$folder" >/dev/null
  docker save --output "$archive" "$name"
  if [ -n "$address" ]; then
    docker tag "$name" "$address"
    docker push --quiet "$address"
  fi
  exit
fi

# Give buildah temporary storage and a temporary network directory. By default, it leaves a lock file in /etc/cni.
storage=$(mktemp -d)
trap 'rm -rf "$storage"' EXIT
echo "network.network_config_dir = '$storage/cni'" >"$storage/containers.conf"
export CONTAINERS_CONF=$storage/containers.conf
buildah() { command buildah --root "$storage/root" --runroot "$storage/run" --storage-driver vfs "$@"; }
buildah build --quiet --isolation chroot --build-context build="$folder" --file "$dockerfile" --tag "$name" "$folder" >/dev/null
buildah push --quiet "$name" "docker-archive:$archive:$name"
if [ -n "$address" ]; then
  # Like Docker, allow a registry on this machine to run without TLS.
  case $address in localhost:* | 127.* | "[::1]"*) plain=(--tls-verify=false) ;; *) plain=() ;; esac
  buildah push --quiet "${plain[@]}" "$name" "docker://$address"
  echo "$address"
fi
