package sweep

import "virtlvm/internal/api"

// Operation is something that changes the disks of a guest. Its scripts use prelude.sh.
type Operation struct {
	Name string
	kind string // the command type, unless virsh runs it

	create  string // creates the guest
	prepare string // follows its start and its first backup
	run     string // is interrupted

	stopped   bool // the guest is shut off
	protected bool // it must restart automatically
	// migrates allows a start to be refused until the failed host returns. With arrives, that host is the destination.
	migrates, arrives bool
	// switchesTo is the final top volume of an operation whose failure may leave the choice of the current image to an administrator.
	switchesTo string
}

const (
	snapshot   = "virtlvm snapshot create $g one"
	moveVolume = "virtlvm volume move $lv-top --to-vg $vg2"
	moveToHost = "virtlvm guest move $g --disk vda --to-vg $vg2 --to-host "
	flatten    = "virtlvm volume flatten $lv-top"
	compact    = "virtlvm volume compact $lv-top"
	grow       = "virtlvm volume resize $lv-top --size +8M"
	restore    = "virtlvm backup restore $g --dir $dir/backups"
	merge      = "virtlvm snapshot delete $g one --yes"
	attach     = "virtlvm guest attach $g $lv-new --bus scsi --target sda --persistent"

	raw       = "flat raw"
	qcow2     = "flat qcow2"
	oversized = "room=64M flat qcow2"
	chain     = "chain"
	withSCSI  = `devices="<controller type='scsi' model='virtio-scsi'/>" flat qcow2; virtlvm volume create $lv-new --size 4M`
)

// Operations lists all that the sweep interrupts.
func Operations() []Operation {
	return []Operation{
		{Name: "flatten", kind: api.KindVolumeFlatten, create: chain, run: flatten, protected: true},
		{Name: "snapshot_create", kind: api.KindSnapshotCreate, create: qcow2, run: snapshot},
		{Name: "snapshot_delete", kind: api.KindSnapshotDelete, create: qcow2, prepare: snapshot, run: merge, protected: true},
		{
			Name: "snapshot_delete_older", kind: api.KindSnapshotDelete, create: qcow2 + "; " + snapshot,
			prepare: "virtlvm snapshot create $g two", run: merge,
		},
		{Name: "compact", kind: api.KindVolumeCompact, create: oversized, run: compact},
		{Name: "resize", kind: api.KindVolumeResize, create: qcow2, run: grow},
		{Name: "backup", kind: api.KindBackupCreate, create: qcow2, run: "backup"},
		{Name: "volume_snapshot", kind: api.KindVolumeSnapshot, create: raw, run: "virtlvm volume snapshot $lv-top --to-volume $lv-new"},
		{Name: "attach", kind: api.KindGuestAttach, create: withSCSI, run: attach},
		{Name: "detach", kind: api.KindGuestDetach, create: withSCSI, prepare: attach, run: "virtlvm guest detach $g sda --persistent"},
		{Name: "move", kind: api.KindVolumeMove, create: qcow2, run: moveVolume},
		{Name: "move_to_file", kind: api.KindGuestMove, create: raw, run: "virtlvm guest move $g --to-dir $dir/images"},
		{Name: "move_away", kind: api.KindGuestMove, create: raw, run: moveToHost + "kvm-b", migrates: true},
		{
			Name: "move_here", kind: api.KindGuestMove, create: raw, run: moveToHost + "kvm-a",
			migrates: true, arrives: true,
		},
		{
			Name: "restore_start", kind: api.KindBackupRestore, create: qcow2, stopped: true,
			run: restore + " --start; while [[ $(lvs -o lv_tags $vg) == *virtlvm.restoring* ]]; do sleep 1; done",
		},

		{Name: "stopped_flatten", kind: api.KindVolumeFlatten, create: chain, run: flatten, stopped: true},
		{Name: "stopped_snapshot_create", kind: api.KindSnapshotCreate, create: qcow2, run: snapshot, stopped: true},
		{Name: "stopped_snapshot_delete", kind: api.KindSnapshotDelete, create: qcow2 + "; " + snapshot, run: merge, stopped: true},
		{
			Name: "stopped_snapshot_revert", kind: api.KindSnapshotRevert, create: qcow2, prepare: snapshot,
			run: "virtlvm snapshot revert $g one --yes", stopped: true,
		},
		{Name: "stopped_compact", kind: api.KindVolumeCompact, create: oversized, run: compact, stopped: true},
		{Name: "stopped_resize", kind: api.KindVolumeResize, create: raw, run: grow + " --zero", stopped: true},
		{Name: "stopped_backup", kind: api.KindBackupCreate, create: qcow2, run: "backup", stopped: true},
		{Name: "stopped_move", kind: api.KindVolumeMove, create: raw, run: moveVolume, stopped: true},
		{Name: "stopped_restore", kind: api.KindBackupRestore, create: raw, run: restore, stopped: true},
		{
			Name: "stopped_undo", kind: api.KindBackupUndo, create: raw, prepare: restore,
			run: "virtlvm backup restore $g --undo", stopped: true,
		},

		{
			Name: "virsh_snapshot", create: qcow2, prepare: "spare", switchesTo: "new",
			run: "virsh snapshot-create-as $g --disk-only --no-metadata --diskspec vda,stype=block,file=/dev/$lv-new",
		},
		{
			Name: "virsh_copy", create: qcow2, prepare: "spare", switchesTo: "new",
			run: "virsh blockcopy $g vda /dev/$lv-new --blockdev --format qcow2 --transient-job --pivot",
		},
		{Name: "virsh_commit", create: chain, run: "virsh blockcommit $g vda --active --shallow --pivot", switchesTo: "mid"},
		{Name: "virsh_commit_middle", create: chain, run: "virsh blockcommit $g vda --top /dev/$lv-mid --wait", switchesTo: "top"},
		{Name: "virsh_commit_low", create: "long_chain", run: "virsh blockcommit $g vda --top /dev/$lv-low --wait", switchesTo: "top"},
		{Name: "virsh_pull", create: chain, run: "virsh blockpull $g vda --wait"},
		{Name: "virsh_pull_to_base", create: chain, run: "virsh blockpull $g vda --base /dev/$lv-base --wait"},
	}
}
