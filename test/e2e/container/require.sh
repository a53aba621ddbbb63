#!/bin/bash
# require.sh SCRATCH - names everything that this machine lacks for container hosts, and fails if there is any.
# SCRATCH is an empty directory on the file system that will hold their disks.
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source-path=SCRIPTDIR source=cgroup.sh
. "$here/cgroup.sh"
cd "$1" || exit 1
lacks=()

# need DESCRIPTION COMMAND...
need() { "${@:2}" >/dev/null 2>&1 || lacks+=("$1"); }

has_cgroup() {
    local group
    group=$(run_cgroup "$PWD")
    findmnt --types cgroup2 && mkdir "$group" && test -e "$group/cgroup.kill" && rmdir "$group"
}

has_overlay() {
    mkdir -p probe/{lower,upper,work} &&
        unshare --mount mount -t overlay -o lowerdir=probe/lower,upperdir=probe/upper,workdir=probe/work overlay probe/lower
}

if [ "$(id -u)" != 0 ]; then
    lacks+=("root privileges")
else
    need "mount, PID, network, UTS, IPC, cgroup and time namespaces (Linux 5.14 and util-linux 2.36, or later)" \
        unshare --mount --pid --net --uts --ipc --cgroup --time --fork true
    need "a writable cgroup2 hierarchy with cgroup.kill" has_cgroup
    need "overlay mounts on the file system of $1 (modprobe overlay, or set E2E_TMP)" has_overlay
    need "device nodes on the file system of $1 (set E2E_TMP to one without nodev)" sh -c 'mknod probe/null c 1 3 && : >probe/null'
    need "loop devices (modprobe loop)" test -w /dev/loop-control
    need "veth pairs (modprobe veth)" unshare --net ip link add type veth
    need "bridges (modprobe bridge)" unshare --net ip link add type bridge
    need "traffic control (modprobe -a sch_tbf sch_htb cls_u32)" unshare --net sh -c \
        'tc qdisc add dev lo root tbf rate 1mbit burst 16kbit latency 1s && tc qdisc replace dev lo root handle 1: htb &&
        tc filter add dev lo parent 1: protocol ip u32 match ip dport 1 0xffff flowid 1:1'
    need "tap devices (modprobe tun)" unshare --net ip tuntap add mode tap
    need "the directory /sys/class/watchdog (modprobe watchdog)" test -d /sys/class/watchdog
    rm -rf probe
fi
((${#lacks[@]} == 0)) || {
    echo "e2e: container hosts need what this machine lacks:"
    printf '  %s\n' "${lacks[@]}"
    exit 1
} >&2
