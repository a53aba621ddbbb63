#!/bin/sh
# sanfault - injects faults of the SAN on one test host with the real LVM.
#   sanfault lun works|absent|fails|hangs|read-only|slow    the second LUN of vg_san, /dev/mapper/lun2
#   sanfault lock ex|sh|free                                leaves an LVM command at a question, with the lock of vg_san
# /etc/sanfault names the device behind that LUN.
set -eu
read -r device </etc/sanfault
answer=/run/sanfault.answer

# load TARGET [OPTION] replaces the table of the LUN.
load() {
    table="0 $(blockdev --getsz "$device") $1"
    shift
    if ! dmsetup info lun2 >/dev/null 2>&1; then
        dmsetup create lun2 "$@" --table "$table"
        return
    fi
    dmsetup load lun2 "$@" --table "$table"
    dmsetup resume --nolockfs --noflush lun2
}

# ask COMMAND... returns once the command waits for its answer.
ask() {
    mkfifo $answer
    setsid "$@" <>$answer >/run/sanfault.log 2>&1 &
    for _ in $(seq 120); do
        ! grep -qs 'y/n' /run/sanfault.log || return 0
        sleep 1
    done
    cat /run/sanfault.log >&2
    return 1
}

case "$1 $2" in
"lun works")
    load "linear $device 0"
    dmsetup mknodes lun2
    ;;
"lun absent") # the active volumes keep working, as with a wrong filter
    udevadm settle
    rm /dev/mapper/lun2
    ;;
"lun fails") load error ;;
"lun hangs") dmsetup suspend --nolockfs --noflush lun2 ;;
"lun read-only")
    modprobe dm-flakey
    load "flakey $device 0 0 1 1 error_writes" --readonly
    ;;
"lun slow")
    modprobe dm-delay
    load "delay $device 0 2500"
    ;;
"lock ex")
    lvcreate -qq -y -aey -L 4M -n sanfault vg_san
    ask lvremove vg_san/sanfault
    ;;
"lock sh")
    lvcreate -qq -y -aey -L 4M -n sanfault vg_san
    lvcreate -qq -y -s -L 4M -n sanfault-snapshot vg_san/sanfault
    ask lvchange -an vg_san/sanfault-snapshot
    ;;
"lock free")
    if [ -p $answer ]; then
        echo n 1<>$answer
        rm $answer /run/sanfault.log
    fi
    ! lvs vg_san/sanfault >/dev/null 2>&1 || lvremove -qq -y vg_san/sanfault
    ;;
*)
    echo "sanfault: unknown fault: $*" >&2
    exit 2
    ;;
esac
