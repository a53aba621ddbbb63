#!/bin/sh
# Runs the stages of cloud-init in ROOT, as one boot of a guest with one network card. ROOT/seed has the files of the seed.
# It must run in namespaces of its own, so that cloud-init can reach no network, and can write to nothing but ROOT.
# usage: unshare --mount --net --uts --ipc --pid --fork boot.sh ROOT LIBRARY MAC
set -eu
root=$1 library=$2 mac=$3
test $$ = 1

ip link add eth0 address "$mac" type veth peer name veth0
cd "$root"
mkdir -p usr library proc sys run dev tmp root home var/log
for dir in bin lib lib64; do ln -sfn usr/$dir $dir; done
ln -sfn tools sbin # where cloud-init looks for ifupdown
mount --bind -o ro /usr usr
mount --bind -o ro "$library" library
mount -t proc -o ro proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs tmpfs run
for device in null urandom; do
	touch dev/$device
	mount --bind /dev/$device dev/$device
done
exec env -i PATH=/tools:/usr/sbin:/usr/bin PYTHONPATH=/library chroot . /tools/cloud-init
