# shellcheck shell=bash disable=SC2154,SC2034
# Creates, observes and removes the guests of the differential suite. All that differs between the two sides is in this file.
#
# The caller sets side (plain or virtlvm), guest, peer (the other host) and step (a number). From the last observation, it sets state,
# and the arrays disks (their targets), layers (the paths of vda, from the top) and checkpoints.

VG=vg_san
IMAGES=/var/lib/libvirt/images
BACKUPS=/mnt/shared/differential
STATUS=/run/libvirt/qemu/$guest.xml
NEW_VOLUME=${guest}_$step

# await COMMAND... polls for at most three minutes.
await() {
    local end=$((SECONDS + 180))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < end)) || { echo "timed out: $*" && return 1; }
        sleep 0.2
    done
}

is_off() { [ "$(virsh -q domstate "$guest")" = 'shut off' ]; }
has_job() { grep -qs '<blockjob ' "$STATUS"; }
# shellcheck disable=SC2029
on_peer() { ssh -n "$peer" "$@"; }

# create_volume NAME MIB [ACTIVATION] leaves a volume active by default. Without virtlvm, its lock is shared, so that the peer can
# activate it too.
create_volume() {
    local output activation=ey
    [ "$side" = virtlvm ] || activation=sy
    output=$(lvcreate -y "-a${3:-$activation}" -Wn -Zn -L "$2M" -n "$1" $VG 2>&1) && return
    echo "$output"
    return 1
}

# share_volumes prepares a migration without virtlvm.
share_volumes() {
    [ "$side" = plain ] || return 0
    local volumes
    volumes=$(cd /dev && echo "$VG/$guest"_*)
    on_peer lvchange -asy "$volumes"
}

# with_new_volume PROGRAM... runs a program while NEW_VOLUME exists, and is active like the guest's volumes.
with_new_volume() {
    if [ "$side" = plain ]; then
        create_volume "$NEW_VOLUME" 16 && "$@"
        return
    fi
    create_volume "$NEW_VOLUME" 16 n || return
    local held=("$VG/$NEW_VOLUME")
    [ "$state" != 'shut off' ] || held+=(--guest "$guest")
    virtlvm run "${held[@]}" -- "$@"
}

# with_disks PROGRAM... runs a program while the guest's volumes are active.
with_disks() {
    if [[ $side = virtlvm && $state = 'shut off' ]]; then
        virtlvm run --guest "$guest" -- "$@"
        return
    fi
    "$@"
}

# unused_file PURPOSE prints the first free name, so names recur.
unused_file() {
    local n=1
    while [ -e "$IMAGES/$guest.$1.$n" ]; do
        n=$((n + 1))
    done
    echo "$IMAGES/$guest.$1.$n"
}

# remove_unused_files does what a backup script does after its commit. libvirt knows the whole chain only while the guest is active.
remove_unused_files() {
    [ -e "$STATUS" ] || return 0
    local file
    for file in "$IMAGES/$guest".*.*; do
        [ -e "$file" ] || continue
        grep -qrsF "$file'" "$STATUS" "/etc/libvirt/qemu/$guest.xml" "/var/lib/libvirt/qemu/snapshot/$guest" || rm "$file"
    done
}

# back_up runs a policy for the guest, and compares the backup of vda with the disk. Plain libvirt has no policies.
back_up() {
    [ "$side" = virtlvm ] || return 0
    mkdir -p "$BACKUPS/$guest"
    virtlvm backup policy set "$guest" --dir "$BACKUPS/$guest" --guests "$guest" --schedule never || return
    virtlvm backup policy run "$guest" || return
    local images=("$BACKUPS/$guest/$guest"/*.vda.qcow2) reader=()
    [[ $state != 'shut off' || ${layers[0]} != /dev/* ]] || reader=(virtlvm run --shared --guest "$guest" --)
    "${reader[@]}" qemu-img compare -U -T none "${layers[0]}" "${images[-1]}"
}

# create_guest KIND... defines a guest. See diffFormats for the kinds.
create_guest() {
    case $1 in
    own) create_own_guest 64 ;;
    own_large) create_own_guest 4096 ;;
    file)
        qemu-img create -q -f qcow2 "$IMAGES/$guest.qcow2" 8M || return
        define_guest 32 "<disk type='file' device='disk'><driver name='qemu' type='qcow2'/>
            <source file='$IMAGES/$guest.qcow2'/><target dev='vda' bus='virtio'/></disk>"
        ;;
    *) create_volume_guest 32 ignore "$@" ;;
    esac
}

# create_own_guest MIB uses the defaults of virtlvm. Its counterpart has the same memory, and passes discards on too.
create_own_guest() {
    if [ "$side" = plain ]; then
        create_volume_guest "$1" unmap qcow2
        return
    fi
    truncate -s 8M "$IMAGES/$guest-image"
    virtlvm guest create "$guest" --vg $VG --image "$IMAGES/$guest-image" --memory "$1M" --network none
}

# create_volume_guest MIB DISCARD FORMAT... gives the guest a disk of 8 MiB for each format.
create_volume_guest() {
    local memory=$1 discard=$2 format target devices='' volumes=() targets=(vda vdb)
    for format in "${@:3}"; do
        target=${targets[${#volumes[@]}]}
        volumes+=("$VG/${guest}_$target")
        if [ "$format" = raw ]; then
            create_volume "${guest}_$target" 8 || return
        else
            create_volume "${guest}_$target" 64 || return # each internal snapshot contains the firmware
            qemu-img create -q -f qcow2 "/dev/${volumes[-1]}" 8M || return
        fi
        devices+="<disk type='block' device='disk'><driver name='qemu' type='$format' cache='none' discard='$discard'/>
            <source dev='/dev/${volumes[-1]}'/><target dev='$target' bus='virtio'/></disk>"
    done
    [ "$side" = plain ] || lvchange -an "${volumes[@]}" || return
    define_guest "$memory" "$devices"
}

# define_guest MIB DISKS defines a guest whose firmware only halts.
define_guest() {
    virsh -q define /dev/stdin <<<"<domain type='qemu'><name>$guest</name><memory unit='MiB'>$1</memory><features><acpi/></features>
        <os><type arch='x86_64' machine='pc'>hvm</type><loader type='rom'>$IMAGES/halt.rom</loader></os>
        <devices>$2<controller type='scsi' model='virtio-scsi'/>
        <controller type='usb' model='none'/><memballoon model='none'/></devices></domain>"
}

# describe prints sections that are separated by "@@": the state, the definition, the snapshots, the checkpoints, and what else exists.
describe() {
    virsh -q "domstate $guest; echo @@; dumpxml $guest; echo @@; snapshot-list --name $guest; echo @@; checkpoint-list --name $guest"
    echo @@
    [ ! -e "/var/lib/libvirt/qemu/save/$guest.save" ] || echo managed
    [ ! -e "$IMAGES/$guest.save" ] || echo saved
    ! compgen -G "$IMAGES/$guest.*" >/dev/null || echo files
    ! has_job || echo job
}

# exercise DEVICE... writes this step's block to each device of the running guest, reads the blocks of all steps, and prints
# QEMU's answers. Block N has the pattern N. The answers arrive in QEMU's log, where those of each device end with its length.
exercise() {
    local device n io commands='' log=/var/log/libvirt/qemu/$guest.log
    for device; do
        io="qemu-monitor-command $guest --hmp -- qemu-io -d $device"
        commands+="$io '\"write -q -P $step ${step}00k 4k\"'; $io flush;"
        for ((n = 1; n <= step; n++)); do
            commands+="$io '\"read -P $n ${n}00k 4k\"';"
        done
        commands+="$io length;"
    done
    local begin=$(($(wc -c <"$log") + 1))
    virsh -q "$commands" >&2 || return
    await has_lengths "$log" "$begin" $# || return
    tail -c "+$begin" "$log"
}
has_lengths() { (($(tail -c "+$2" "$1" | grep -c '^[0-9.]* MiB$') >= $3)); }

# remove_cluster_objects removes what all hosts share: the policies, their backups, and the guests that virtlvm has created.
remove_cluster_objects() {
    [ "$side" = virtlvm ] || return 0
    local path name snapshot
    for path in $(compgen -G "$BACKUPS/diff*"); do
        virtlvm backup policy delete "${path##*/}" || return
    done
    rm -rf "$BACKUPS"
    for name in $(lvs --noheadings -o lv_name $VG | sed -n 's/^ *\(diff.*\)-vda *$/\1/p'); do
        virsh -q destroy "$name" 2>/dev/null
        for snapshot in $(virsh -q snapshot-list --name "$name"); do
            virsh -q snapshot-delete "$name" "$snapshot" --metadata
        done
        await virtlvm guest delete "$name" --yes || return
    done
}

# remove_guests removes the suite's guests and files from this host, and deactivates their volumes.
remove_guests() {
    local name commands=''
    for name in $(virsh -q list --all --name | grep '^diff'); do
        commands+="destroy $name; undefine $name --managed-save --snapshots-metadata --checkpoints-metadata;"
    done
    [ -z "$commands" ] || virsh -q "$commands" 2>/dev/null
    rm -f "$IMAGES"/diff*
    await are_released
}
are_released() {
    local active
    active=$(cd /dev && compgen -G "$VG/diff*") || return 0
    # shellcheck disable=SC2086
    [ "$side" = plain ] && lvchange -an $active
}
