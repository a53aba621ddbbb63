#!/bin/bash
# init.sh DIR ID NAME IMAGE - the first process of a container host: connects it, mounts its file systems and runs
# systemd. Descriptor 7 is the network namespace of the bridges.
#
# The host keeps most privileges. The read-only mounts and the dropped capabilities prevent accidents, not attacks.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
dir=$1 id=$2 name=$3 image=$4
disk=$dir/host$id.root own=$dir/san/hosts/$name
key=$image/id_e2e
[ ! -e "$dir/image-$name" ] || image=$(realpath "$dir/image-$name") # see BOOKWORM in run.sh
umask 022

addresses=("10.0.2.1$id" "10.77.0.$id")
ip link set lo up
for nic in 0 1; do
    ip link add "eth$nic" address "52:54:00:e2:e$nic:0$id" up type veth peer name "host$id-eth$nic" netns /proc/self/fd/7
    ip address add "${addresses[nic]}/24" dev "eth$nic"
    nsenter --net=/proc/self/fd/7 ip link set "host$id-eth$nic" master "br$nic" up
done
exec 7<&-
hostname "$name"

# Hosts that mount the image one after the other share a loop device, and so its page cache. It ends with the last mount.
mkdir -p "$disk"/{lower,upper,work,merged}
flock "$image" mount -o ro,noload,loop "$image/base.ext4" "$disk/lower"
mount -t overlay -o "lowerdir=$disk/lower,upperdir=$disk/upper,workdir=$disk/work" overlay "$disk/merged"
cd "$disk/merged"
[ -e etc/machine-id ] || "$here/configure.sh" "$dir" "$id" "$name" "$key"

# protect DIR WRITABLE mounts a directory read-only, except for a subdirectory that belongs to the network namespace.
protect() {
    mount --bind "$2" "$2"
    mount -o remount,bind,ro "$1"
}
mount -t proc proc proc
mount --bind proc/sys proc/sys
protect proc/sys proc/sys/net
[ ! -e proc/sysrq-trigger ] || mount --bind -o ro proc/sysrq-trigger proc/sysrq-trigger
cat /proc/sys/kernel/random/uuid >"$disk/boot_id"
mount --bind -o ro "$disk/boot_id" proc/sys/kernel/random/boot_id
mount -t sysfs sysfs sys
protect sys sys/devices/virtual/net
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run

# The host's block devices are those of the fake SAN, and its watchdog is sanfake's.
mount --bind "$dir/san" san
mount --bind "$dir/shared" mnt/shared
mount --bind -o ro "$own/sys/block" sys/block
mount --bind -o ro "$own/sys/dev/block" sys/dev/block
mkdir -p "$disk/watchdog/watchdog0"
mount --bind -o ro "$disk/watchdog" sys/class/watchdog
mount --bind "$own/dev" dev
mkdir dev/{pts,net,shm}
cp -a /dev/{null,zero,full,random,urandom,tty,loop-control} dev
mknod -m 666 dev/net/tun c 10 200
mount -t devpts -o newinstance,ptmxmode=666,gid=5,mode=620 devpts dev/pts
ln -s pts/ptmx dev/ptmx

pivot_root . old-root
cd /
hash -r
umount --lazy /old-root
mount --make-rshared /
# Without sys_boot, systemd exits at the end of a shutdown.
exec setpriv --bounding-set=-sys_module,-sys_time,-sys_rawio,-sys_boot,-syslog,-mac_admin,-mac_override,-audit_control,-audit_read \
    env -i container=virtlvm-e2e /sbin/init
