# shellcheck shell=bash disable=SC2154
# Functions for the scripts of an operation. The caller sets g (the guest), vg and vg2 (its volume groups), dir (its shared
# directory), and socket (its serial port).
set -eo pipefail
lv=$vg/$g

# layer NAME FORMAT FIRST LAST [BACKING] creates an image with the writes FIRST to LAST. Each has the boot sector, so that a
# guest can tell what it has lost.
layer() {
    local n size=8M writes=(-c "write -q -s ${dir%/*}/boot 0 512" -c "write -q -P $4 64k 512")
    [ "$2" = raw ] || size=${room:-12M}
    lvcreate -qq -y -aey -L "$size" -n "$g-$1" "$vg"
    [ "$2" = raw ] || qemu-img create -q -f qcow2 ${5:+-F qcow2 -b "/dev/$lv-$5"} "/dev/$lv-$1" 8M
    for ((n = $3; n <= $4; n++)); do
        writes+=(-c "write -q -P $n $((n * 64))k 512")
    done
    qemu-io -t writeback -f "$2" "${writes[@]}" "/dev/$lv-$1"
    created+=("$lv-$1")
}

# define NAME FORMAT defines the guest with that volume as its disk. uuid and devices may contain further XML.
define() {
    virsh -q define /dev/stdin <<XML
<domain type='qemu'><name>$g</name>$uuid<memory unit='MiB'>16</memory>
<os><type arch='x86_64' machine='pc'>hvm</type></os><features><acpi/></features><devices>
<disk type='block'><driver type='$2' cache='none'/><source dev='/dev/$lv-$1'/><target dev='vda'/></disk>
<serial type='unix'><source mode='bind' path='$socket'/></serial>$devices
<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>
XML
}

register() {
    lvchange -an "${created[@]}"
    mkdir -p "$dir"/{backups,images}
    define top "$1"
    virtlvm guest register "$g"
}

# flat FORMAT creates the guest on the volume top.
flat() {
    layer top "$1" 2 15
    register "$1"
}

# chain creates the guest on the volumes top, mid and base.
chain() {
    layer base qcow2 2 9
    layer mid qcow2 10 13 base
    layer top qcow2 14 15 mid
    register qcow2
}

# long_chain adds the volume low above base.
long_chain() {
    layer base qcow2 2 5
    layer low qcow2 6 9 base
    layer mid qcow2 10 13 low
    layer top qcow2 14 15 mid
    register qcow2
}

# spare creates the blank volume new, and activates it for virsh.
spare() {
    lvcreate -qq -y -an -Wn -Zn -L 12M -n "$g-new" "$vg"
    virtlvm volume activate "$lv-new"
}

# start tries virsh first, which repairs nothing beforehand.
start() { virsh -q start "$g" || virtlvm guest start "$g" --on "$HOSTNAME"; }

backup() { virtlvm backup create "$g" --to-dir "$dir/backups"; }

# remove_here removes the unregistered guest from this host.
remove_here() {
    local device
    [ ! -e "/etc/libvirt/qemu/$g.xml" ] || virsh -q undefine "$g" --checkpoints-metadata
    for device in /dev/{"$vg","$vg2"}/*; do
        [ ! -e "$device" ] || virtlvm volume deactivate "${device#/dev/}" || lvchange -an "$device"
    done
}
