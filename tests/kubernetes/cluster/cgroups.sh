#!/bin/bash
# Manages the cgroups of the nodes, in version 1 or 2. FAIRLEAD_CGROUP_ROOT replaces /sys/fs/cgroup.
#   cgroups.sh create NAME   creates a child of the root that has every controller
#   cgroups.sh remove NAME   removes it and its descendants, once their processes have exited
#   cgroups.sh delegate      enables every controller for the children of the root, in version 2
set -euo pipefail
root=${FAIRLEAD_CGROUP_ROOT:-/sys/fs/cgroup}

is_v2() { [ -e "$root/cgroup.controllers" ]; }

# Except for the machine's own root, which has no cgroup.type, a cgroup with processes cannot enable controllers. A container
# has its processes in the root that it sees.
move_processes_to_leaf() {
  local pid pids
  [ -e "$root/cgroup.type" ] || return 0
  mkdir -p "$root/init"
  mapfile -t pids <"$root/cgroup.procs"
  for pid in "${pids[@]}"; do
    # The process may have exited.
    echo "$pid" 2>/dev/null >>"$root/init/cgroup.procs" || true
  done
}

delegate() {
  local available enabled
  available=$(<"$root/cgroup.controllers") enabled=$(<"$root/cgroup.subtree_control")
  if [ "$enabled" = "$available" ]; then return; fi
  # A process that forks before it is moved leaves its child in the root.
  for _ in {1..100}; do
    move_processes_to_leaf
    if echo "+${available// / +}" 2>/dev/null >"$root/cgroup.subtree_control"; then return; fi
  done
  echo "cannot enable the controllers \"$available\" in $root/cgroup.subtree_control" >&2
  exit 1
}

create() {
  local hierarchy file
  if is_v2; then
    delegate
    mkdir -p "$root/$1"
    return
  fi
  for hierarchy in "$root"/*/; do [ "$hierarchy" = "$root/unified/" ] || mkdir -p "$hierarchy$1"; done
  # A new cpuset accepts no process until it has CPUs and memory nodes.
  for file in cpuset.cpus cpuset.mems; do cat "$root/cpuset/$file" >"$root/cpuset/$1/$file"; done
}

remove() {
  local directory directories=("$root"/*/"$1")
  if is_v2; then directories=("$root/$1"); fi
  for directory in "${directories[@]}"; do
    until [ ! -e "$directory" ] || find "$directory" -depth -type d -exec rmdir {} + 2>/dev/null; do sleep 0.05; done
  done
}

case ${1:-} in
  create | remove) "$1" "${2:?the name of the cgroup is missing}" ;;
  delegate) if is_v2; then delegate; fi ;;
  *)
    echo 'usage: cgroups.sh create NAME | remove NAME | delegate' >&2
    exit 2
    ;;
esac
