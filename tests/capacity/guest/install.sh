#!/bin/bash
# Writes Debian's kernel to ./vmlinuz, and BusyBox with the modules that the guest needs to ./initramfs. The packages are only
# unpacked, because installing them would change how this machine boots.
set -euo pipefail
readonly MODULES=(virtio_pci virtio_blk 9pnet_virtio 9p crc32c_generic ext4 tcp_diag)

download() {
  local kernel
  kernel=$(apt-cache depends linux-image-amd64 | grep -o 'Depends: linux-image-.*' | cut -d' ' -f2) &&
    apt-get download "$kernel" busybox-static
}

download || { apt-get update && download; }
for package in *.deb; do dpkg --extract "$package" unpacked; done
mv unpacked/boot/vmlinuz-* vmlinuz
mkdir -p initramfs/bin
mv unpacked/bin/busybox initramfs/bin

version=$(basename unpacked/lib/modules/*)
initramfs/bin/busybox depmod -b unpacked "$version"
target=$PWD/initramfs/lib/modules/$version
mkdir -p "$target"
(
  cd "unpacked/lib/modules/$version"
  for module in "${MODULES[@]}"; do grep "/$module\.ko:" modules.dep; done | tr -d : | tr ' ' '\n' | sort -u | xargs cp --parents -t "$target"
)
initramfs/bin/busybox depmod -b initramfs "$version"
printf '%s\n' "${MODULES[@]}" >initramfs/modules
rm -r unpacked ./*.deb
