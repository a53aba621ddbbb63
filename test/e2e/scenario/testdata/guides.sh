# shellcheck shell=bash
# The functions for the scripts of test/e2e/guides/table.go.
set -eo pipefail

# boot_sector stands for an operating system that obeys the power button. It enables that event in the ACPI registers at
# port 0x600, waits for it, and enters the state S5.
boot_sector() {
    printf '\xba\x02\x06\xb8\x00\x01\xef'
    printf '\xfb\xf4\xba\x00\x06\xed\xf6\xc4\x01\x74\xf5'
    printf '\xba\x04\x06\xb8\x00\x20\xef\xf4'
    head -c 484 /dev/zero
    printf '\x55\xaa'
}

# await_boot waits until the running guests of this host obey the power button. A press during the firmware's start is lost.
await_boot() {
    for guest in $(virsh -q list --state-running --name); do
        until virsh qemu-monitor-command "$guest" --hmp 'i /h 0x602' | grep '= 0x0100'; do
            sleep 1
        done
    done
}

# network NAME [XML] starts an isolated libvirt network.
network() {
    virsh -q net-create /dev/stdin <<<"<network><name>$1</name>${2:-}</network>"
}

# set_up_host SHARE
set_up_host() {
    ln -s "$1" /mnt/backup
    virsh -q net-list --name | grep -qx default || virsh -q net-start default
}

restore_host() {
    rm -f /mnt/backup /root/{debian.qcow2,*.iso,smtp,chat-url,virtlvm-report-*} /srv/vm1.qcow2 /var/lib/libvirt/images/vm*
    ! getent group web-team || groupdel web-team
    virsh -q net-list --transient --name | xargs -rn1 virsh -q net-destroy
    ! ip link show br0 || ip link delete br0
}

on_both() {
    eval "$1"
    # shellcheck disable=SC2029 # the other host gets this one's functions
    ssh kvm-b "$(declare -f); $1" </dev/null
}

volumes() { lvs --noheadings -o lv_full_name | tr -d ' ' | sort; }

# create GUEST [OPTION...] creates a guest as the tutorial does.
create() {
    virtlvm guest create "$@" --vg vg_san --image debian.qcow2 --size 10G --memory 512M --ssh-key ~/.ssh/id_ed25519.pub
}

# running GUEST [HOST] leaves a guest running, on kvm-a by default.
running() {
    off "$1"
    virtlvm guest start "$1" --on "${2:-kvm-a}"
}

off() { virtlvm guest stop --force "$@"; }

# media NAME... writes files that stand for ISO images.
media() {
    for name; do
        head -c 4M /dev/urandom >"$name"
    done
}

# volume NAME... creates raw volumes in vg_san.
volume() {
    for name; do
        virtlvm volume create "vg_san/$name" --size 32M
    done
}

template() {
    virtlvm volume import debian.qcow2 vg_san/debian --thin
    virtlvm volume template vg_san/debian
}

data_disk() {
    volume data
    virtlvm guest attach vm1 vg_san/data --persistent
}

backup() { virtlvm backup create vm1 --to-dir /mnt/backup "$@"; }

latest_backup() {
    find "/mnt/backup/$1/" -name '*.xml' -printf '%T@ %f\n' | sort -n | sed -n '$s/.* \(.*\)\.xml/\1/p'
}

latest_image() {
    echo "/mnt/backup/vm1/$(latest_backup vm1).vda.qcow2"
}

end_of_tutorial() {
    volumes >/run/guides.volumes
    ssh-keygen -yf .ssh/id_ed25519 >.ssh/id_ed25519.pub
    boot_sector >debian.raw
    truncate -s 16M debian.raw
    qemu-img convert -O qcow2 debian.raw debian.qcow2
    rm debian.raw
    create vm1
    running vm1
}

names() { virtlvm --json "$@" | grep -oP '^    "name": "\K[^"]+' || true; }

remove_guests() {
    for policy in $(names backup policy list); do
        virtlvm backup policy delete "$policy"
    done
    for target in $(names notify list); do
        virtlvm notify delete "$target"
    done
    for guest in $(virtlvm list --names); do
        off "$guest"
        virtlvm guest set "$guest" --unprotect
        virtlvm guest delete "$guest"
    done
}

# remove_volumes removes those that the guide has left.
remove_volumes() {
    for name in $(volumes | comm -13 /run/guides.volumes - | grep -v /virtlvm-); do
        virtlvm volume deactivate "$name"
        lvremove -qq -y "$name"
    done
}
