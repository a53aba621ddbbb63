#!/bin/bash
# Controls the power of a container host. The harness runs it in the network namespace of its bridges.
# usage: host.sh on DIR ID IMAGE MONOTONIC BOOTTIME    runs the host until it ends; the last two are its clocks' offsets
#        host.sh off DIR ID                            ends what is left of it
# DIR is the run directory, with the fake SAN in san and its program sanfake.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source-path=SCRIPTDIR source=cgroup.sh
. "$here/cgroup.sh"
action=$1 dir=$2 id=$3
names=('' kvm-a kvm-b kvm-c)
name=${HOST_NAME:-${names[id]}}
cgroup=$(run_cgroup "${dir%/*}")/$name
export SAN_DIR=$dir/san SAN_HOST=$name

power_off() {
    local node own=$SAN_DIR/hosts/$name
    remove_cgroup "$cgroup"
    "$dir/sanfake" crash
    # A program that was killed during an activation leaves a device that the SAN has not recorded.
    for node in "$own"/dev/dm-*; do
        [ ! -b "$node" ] || losetup --detach "$node" 2>/dev/null || true
    done
    rm -rf "${own:?}"/{dev,sys}
    mkdir -p "$own"/{dev/mapper,dev/disk/by-id,sys/block,sys/dev/block}
}

power_off
[ "$action" = on ] || exit 0
"$dir/sanfake" reboot
for nic in 0 1; do # the kernel removes those of the previous boot with a delay
    ip link delete "host$id-eth$nic" 2>/dev/null || true
done
mkdir -p "$cgroup"
echo 0 >"$cgroup/cgroup.procs"
exec unshare --mount --pid --net --uts --ipc --cgroup --time --monotonic="$5" --boottime="$6" --fork --kill-child \
    "$here/init.sh" "$dir" "$id" "$name" "$4" 7</proc/self/ns/net
