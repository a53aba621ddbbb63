# shellcheck shell=bash disable=SC2154
# The operations of the differential suite. Each acts on the host that has the guest, and fails as virsh does.
# They follow differential-guest.sh, which describes the variables.

# MISSED is the status of an operation whose fault came too late.
MISSED=111
SLOW=(--bandwidth 1 --bytes) # a job copies one chunk, and then sleeps
DESTINATION=qemu+ssh://$peer/system

op_start() { virsh -q start "$guest"; }
op_destroy() { virsh -q destroy "$guest"; }
op_suspend() { virsh -q suspend "$guest"; }
op_resume() { virsh -q resume "$guest"; }
op_managedsave() { virsh -q managedsave "$guest"; }
op_save() { virsh -q save "$guest" "$IMAGES/$guest.save"; }
op_restore() { virsh -q restore "$IMAGES/$guest.save"; }
op_resize() { virsh -q blockresize "$guest" vda 12M; }

# op_poweroff maps the ACPI registers of the PIIX4 to port 0x600, as firmware would, and enters the state S5.
op_poweroff() {
    local write commands=
    for write in '/w 0xcf8 0x80000b40' '/w 0xcfc 0x601' '/w 0xcf8 0x80000b80' '/b 0xcfc 1' '/h 0x604 0x2000'; do
        commands+="qemu-monitor-command $guest --hmp 'o $write';"
    done
    virsh -q "$commands" # QEMU may end before it answers
    await is_off
}

op_kill_qemu() { kill -KILL "$(<"/run/libvirt/qemu/$guest.pid")" && await is_off; }

migrate() { share_volumes && virsh -q migrate --persistent "$@" "$guest" "$DESTINATION"; }
op_migrate() { migrate --live; }
op_migrate_p2p() { migrate --live --p2p --undefinesource; }
op_migrate_offline() { migrate --offline; }

# disturbed_migration FAULT calls FAULT while the memory is transferred. It succeeds if the migration then fails.
disturbed_migration() {
    migrate --live --bandwidth 1 &
    local migration=$!
    await is_transferring_or_over "$migration"
    local disturbed=false
    if virsh domjobinfo "$guest" | grep -q '^Memory processed'; then
        "$1" && disturbed=true
    fi
    virsh -q migrate-setspeed "$guest" 1000 2>/dev/null
    wait "$migration" && return $MISSED
    $disturbed
}
is_transferring_or_over() { ! kill -0 "$1" || virsh domjobinfo "$guest" | grep -q '^Memory processed'; }

abort_migration() { virsh -q domjobabort "$guest"; }
op_migrate_abort() { disturbed_migration abort_migration; }

# The destination cannot reload the qcow2 header, so it cannot continue the guest.
break_destination() { on_peer dmsetup wipe_table "$VG-${layers[0]##*/}"; }
op_migrate_broken() {
    disturbed_migration break_destination
    local status=$?
    on_peer "test ! -e ${layers[0]} || lvchange --refresh $VG/${layers[0]##*/}"
    return $status
}

# snapshot OPTION... gives each disk an overlay in a file.
snapshot() {
    local disk specs=()
    for disk in "${disks[@]}"; do
        specs+=(--diskspec "$disk,snapshot=external,file=$(unused_file "$disk")")
    done
    with_disks virsh -q snapshot-create-as "$guest" "s$step" "${specs[@]}" "$@"
}
op_snapshot() { snapshot --disk-only --no-metadata; }
op_snapshot_offline() { op_snapshot; }
op_snapshot_kept() { snapshot --disk-only; }
op_snapshot_memory() { snapshot --memspec "file=$(unused_file memory)"; }

op_snapshot_lv() {
    local disk specs=(--diskspec "vda,stype=block,file=/dev/$VG/$NEW_VOLUME")
    for disk in "${disks[@]}"; do
        [ "$disk" = vda ] || specs+=(--diskspec "$disk,snapshot=no")
    done
    with_new_volume virsh -q snapshot-create-as "$guest" "s$step" --disk-only --no-metadata "${specs[@]}"
}
op_snapshot_lv_offline() { op_snapshot_lv; }

op_revert() { with_disks virsh -q snapshot-revert "$guest" --current; }
op_snapshot_delete() { virsh -q snapshot-delete "$guest" --current; } # libvirt starts a stopped guest for its commit

# The names of internal snapshots begin with "i".
op_internal() { with_disks virsh -q snapshot-create-as "$guest" "i$step"; }
op_internal_revert() { op_revert; }
op_internal_and_revert() { with_disks virsh -q "snapshot-create-as $guest i$step; snapshot-revert $guest i$step"; }
op_internal_delete() { with_disks virsh -q snapshot-delete "$guest" --current; }

op_trim() { virsh -q qemu-monitor-command "$guest" --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "discard 0 8M"'; }
op_policy() { back_up; }

# Both tools add 16 MiB for the next start. virt-xml can succeed without a change, so the definition is read back.
defined_mib() {
    local kib
    kib=$(virsh dumpxml --inactive "$guest" | sed -n "s/.*<$1 unit='KiB'>\([0-9]*\)<.*/\1/p" | head -n 1)
    echo $((kib / 1024))
}
has_mib() { [ "$(defined_mib memory) $(defined_mib currentMemory)" = "$1 $1" ] || { echo "the guest lacks $1 MiB" && return 1; }; }
op_memory_virsh() {
    local mib=$(($(defined_mib memory) + 16))
    virsh -q setmaxmem "$guest" "${mib}M" --config && virsh -q setmem "$guest" "${mib}M" --config && has_mib $mib
}
op_memory_virt_xml() {
    local mib=$(($(defined_mib memory) + 16))
    virt-xml -q "$guest" --edit --memory "memory=$mib,currentMemory=$mib" && has_mib $mib
}

op_commit() { virsh -q blockcommit "$guest" vda --active --wait --pivot; }
op_commit_shallow() { virsh -q blockcommit "$guest" vda --active --shallow --wait --pivot; }
op_commit_lower() { virsh -q blockcommit "$guest" vda --top "${layers[1]}" --wait; }
op_commit_slow() { virsh -q blockcommit "$guest" vda --active "${SLOW[@]}"; }
op_pull() { virsh -q blockpull "$guest" vda --wait; }
op_pull_slow() { virsh -q blockpull "$guest" vda "${SLOW[@]}"; }

COPY=(virsh -q blockcopy "$guest" vda --transient-job --format qcow2)
op_copy() { "${COPY[@]}" "$(unused_file vda)" --wait --pivot; }
op_copy_lv() { with_new_volume "${COPY[@]}" "/dev/$VG/$NEW_VOLUME" --blockdev --wait --pivot; }
op_copy_ready() { "${COPY[@]}" "$(unused_file vda)" --wait; }
op_copy_slow() { "${COPY[@]}" "$(unused_file vda)" --buf-size 65536 "${SLOW[@]}"; }

op_job_abort() { virsh -q blockjob "$guest" vda --abort; }
op_job_finish() {
    virsh -q blockjob "$guest" vda --bandwidth 0 || return
    await is_job_done || return
    has_job || return 0 # a pull has no pivot
    virsh -q blockjob "$guest" vda --pivot
}
# shellcheck disable=SC2153 # differential-guest.sh sets STATUS
is_job_done() { ! has_job || grep -q "<mirror .*ready='yes'" "$STATUS"; }

op_checkpoint() {
    local disk specs=()
    for disk in "${disks[@]}"; do
        [ "$disk" = vda ] || specs+=(--diskspec "$disk,checkpoint=no")
    done
    virsh -q checkpoint-create-as "$guest" "c$step" --diskspec vda,checkpoint=bitmap "${specs[@]}"
}
op_checkpoint_delete() { virsh -q checkpoint-delete "$guest" "${checkpoints[0]}"; }

# op_backup is incremental if there is a checkpoint.
op_backup() {
    local since=${checkpoints[0]:+<incremental>${checkpoints[0]}</incremental>}
    local disk
    disk="<disk name='vda' type='file'><target file='$(unused_file backup)'/><driver type='qcow2'/></disk>"
    virsh -q backup-begin "$guest" /dev/stdin <<<"<domainbackup>$since<disks>$disk</disks></domainbackup>" || return
    await is_backup_over || return
    virsh domjobinfo "$guest" --completed --anystats | grep '^Job type: *Completed'
}
is_backup_over() { virsh domjobinfo "$guest" | grep -q '^Job type: *None'; }

# The disk is on SCSI, because only an operating system can release a PCI device.
op_attach() {
    with_new_volume virsh -q attach-disk "$guest" "/dev/$VG/$NEW_VOLUME" sda --targetbus scsi --cache none --subdriver raw --persistent
}
op_detach() { virsh -q detach-disk "$guest" sda --persistent && await is_detached; }
is_detached() { ! grep -q "<target dev='sda'" "$STATUS"; }
