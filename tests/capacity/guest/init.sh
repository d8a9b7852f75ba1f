#!/bin/busybox sh
# shellcheck shell=dash
# The first process of the guest. It runs the script /command in the host's files, which are read-only, and prints its exit
# status. If this script fails, the kernel panics and QEMU exits.
set -eu
/bin/busybox --install -s /bin
export PATH=/bin
mkdir -p /proc /host
mount -t proc proc /proc
xargs modprobe -a </modules

mount -t 9p -o ro,trans=virtio,version=9p2000.L,cache=loose,msize=512000 host /host
mount -t proc proc /host/proc
mount -t sysfs sysfs /host/sys
mount -t devtmpfs devtmpfs /host/dev
mount -t tmpfs tmpfs /host/run
mount -t cgroup2 cgroup2 /host/sys/fs/cgroup
mkdir /host/run/disk
mount -t ext4 /host/dev/vda /host/run/disk
cp /command /host/run

ip link set lo up
ulimit -n 20000
# The default follows from the guest's small memory, and would restrain the sockets before the cgroup does. The unit is a page.
echo 262144 262144 262144 >/proc/sys/net/ipv4/tcp_mem

# The command starts as a job in Docker does: in the root of a cgroup namespace, with no controller enabled for its children.
sed 's/[^ ]*/+&/g' /host/sys/fs/cgroup/cgroup.controllers >/host/sys/fs/cgroup/cgroup.subtree_control
mkdir /host/sys/fs/cgroup/container
echo $$ >/host/sys/fs/cgroup/container/cgroup.procs
status=0
PATH=/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/run/disk /bin/chroot /host /usr/bin/unshare --cgroup sh -ec \
  'umount /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup; . /run/command' || status=$?
echo "guest exit status: $status"
poweroff -f
