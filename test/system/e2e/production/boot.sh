#!/bin/sh
# Usage: boot.sh ROOT [DATA-DISK]
#
# Boots systemd in the directory ROOT, as a container runtime would. It shares only /usr with the host, and cannot write
# to it. machine.ts runs this script as the first process of new namespaces.
set -eu
[ $$ = 1 ]

mount --bind "$1" "$1"
cd "$1"
mkdir -p dev host local/bin proc run sys tmp usr var/log var/tmp
for name in bin lib lib64 sbin; do ln -sfn "usr/$name" "$name"; done
mount --bind -o ro /usr usr
mount --bind local usr/local
# None of the host's services must start.
mount -t tmpfs tmpfs usr/lib/systemd/system
mount -t tmpfs tmpfs usr/lib/systemd/system-generators
for name in sysinit basic multi-user; do echo "[Unit]" > "usr/lib/systemd/system/$name.target"; done

mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount --bind "$CGROUP" sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/ptmx dev
if [ $# = 2 ]; then
  install -d -m 700 var/lib/private var/lib/private/proglog
  mount --bind "$2" var/lib/private/proglog
fi

pivot_root . host
umount --lazy /host
exec env -i container=test /usr/bin/setpriv --bounding-set -sys_module,-sys_time,-sys_boot,-sys_rawio \
  /usr/lib/systemd/systemd --unit multi-user.target
