#!/bin/bash
# Usage: root.sh DIRECTORY
#
# Turns the files of the broker's image into those of the image that stands in for RabbitMQ's. The shells come from
# Debian's packages bash-static and busybox-static.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
cd "$1"
umask 022

install -D /bin/busybox bin/busybox
install /bin/bash-static bin/bash
for name in $(/bin/busybox --list); do
  [ -e "bin/$name" ] || ln -s busybox "bin/$name"
done
ln -s /bin/env usr/bin/env
for package in bash-static busybox-static; do
  install -D -m 644 "/usr/share/doc/$package/copyright" "usr/share/doc/$package/copyright"
  dpkg-query --show --showformat 'The source is at https://snapshot.debian.org/package/${source:Package}/${source:Version}/\n' \
    "$package" >"usr/share/doc/$package/SOURCE"
done
install -D -m 644 -t usr/share/common-licenses /usr/share/common-licenses/GPL-{2,3}

mkdir -p opt/rabbitmq/sbin
for name in rabbitmq-server rabbitmqctl rabbitmq-diagnostics rabbitmq-plugins; do
  ln -s /usr/bin/fairlead "opt/rabbitmq/sbin/$name"
done
install -D "$here/docker-entrypoint.sh" usr/local/bin/docker-entrypoint.sh

# As in RabbitMQ's image, the container may run as any user.
install -d -m 1777 tmp etc/rabbitmq etc/rabbitmq/conf.d var/lib/rabbitmq var/log/rabbitmq
# As in RabbitMQ's image, a mount that hides this file keeps guest local.
printf '%s\n' 'loopback_users.guest = false' 'log.console = true' >etc/rabbitmq/conf.d/10-defaults.conf
printf '%s\n' root:x:0:0::/root:/bin/sh rabbitmq:x:999:999::/var/lib/rabbitmq:/bin/sh >etc/passwd
printf '%s\n' root:x:0: rabbitmq:x:999: >etc/group
