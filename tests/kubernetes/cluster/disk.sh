#!/bin/bash
# disk.sh ACTION VOLUME [SIZE]: operates on the loop device of a PersistentVolume of the StorageClass "loop".
#   create VOLUME SIZE   creates the device unless it exists, and prints its path
#   grow VOLUME SIZE     enlarges the device and its file system
#   freeze VOLUME        blocks every write until `thaw`
#   thaw VOLUME          lets the writes continue
#   remove VOLUME        thaws and detaches the device, and deletes its data
# The file system is XFS, because ext4 cannot grow while it is mounted without CAP_SYS_RESOURCE.
set -euo pipefail
. "$(dirname "$0")/machine.sh"
action=${1:-} volume=${2:-} size=${3:-}
image=$run/disks/$volume.img

fail() {
  echo "$1" >&2
  exit 1
}

# loop COLUMN: a property of the loop device that belongs to the image, or nothing if it has none.
loop() { losetup --associated "$image" --noheadings --output "$1" | tr -d ' '; }

# Makes the volume the working directory. The mount is private, so this works whatever has become of the pod and its node.
# fsfreeze acts on the file system that contains its argument, and freezing the host's would stop the machine. Unlike a path, the
# working directory cannot move to another file system after it has been checked.
enter() {
  mount -t xfs "$(loop NAME)" "$run/disks/mount"
  cd "$run/disks/mount"
  [ "$(mountpoint --fs-devno .)" = "$(loop MAJ:MIN)" ] || fail "$PWD is not on the loop device of $volume"
}

thaw() {
  local error
  # EINVAL means that it is not frozen.
  error=$(LC_ALL=C fsfreeze --unfreeze . 2>&1) || [[ $error == *'Invalid argument' ]] || fail "$error"
}

[[ $volume =~ ^pv-[a-z0-9-]+$ ]] || fail "\"$volume\" is not the name of a volume"
if [ "${FAIRLEAD_PRIVATE_MOUNTS:-}" != $$ ]; then FAIRLEAD_PRIVATE_MOUNTS=$$ exec unshare --mount "$0" "$@"; fi
if [ "$action" != create ] && [ "$action" != remove ] && [ -z "$(loop NAME)" ]; then
  fail "the cluster \"$cluster\" has no loop volume \"$volume\""
fi

case $action in
create)
  if [ -z "$(loop NAME)" ]; then
    mkdir -p "$run/disks/mount"
    truncate --size "$(numfmt --from=auto "$size")" "$image"
    mkfs.xfs -q -f "$image"
    losetup --find "$image"
  fi
  loop NAME
  ;;
grow)
  truncate --size ">$(numfmt --from=auto "$size")" "$image"
  losetup --set-capacity "$(loop NAME)"
  enter
  xfs_growfs -d "$PWD" >/dev/null
  ;;
freeze)
  enter
  fsfreeze --freeze .
  ;;
thaw)
  enter
  thaw
  ;;
remove)
  if [ -n "$(loop NAME)" ]; then
    # A frozen file system would keep its device for ever. One that cannot be mounted must still be detached.
    "$0" thaw "$volume" || true
    losetup --detach "$(loop NAME)"
  fi
  rm -f "$image"
  ;;
*) fail "\"$action\" is not an action: expected create, grow, freeze, thaw or remove" ;;
esac
