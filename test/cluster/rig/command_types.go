package rig

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// LostKind is a command whose executor's host dies, and what its origin makes of it.
type LostKind struct {
	Kind   string
	Args   any
	Before func(*Rig)
	// what the origin finds where it was done, and where it was never begun.
	Done, Never command.Outcome
	// Unheard are the same where the executor has never said that it accepted it; nil: as above.
	Unheard *[2]command.Outcome
}

// LostKinds returns the cases of commands whose executor's host dies, by name. Their files are in dir.
func LostKinds(dir string) map[string]LostKind {
	none, off := func(*Rig) {}, func(r *Rig) {
		require.NoError(r.T, os.Remove(filepath.Join(r.B.Dir, "etc/libvirt/qemu/vm1.xml")))
	}
	full := func(r *Rig) { r.AddVolume("vg_two", "old", Size) }
	data := func(r *Rig) { r.AddVolume("vg_two", "data", Size) }
	in, out, toDir := new(api.ImportArgs), new(api.ExportArgs), new(api.GuestMoveArgs)
	backups, created := new(BackupCommands), new(Backup)
	imported := new(api.GuestImportArgs)
	appliance := func(r *Rig) { r.Images, *imported = &RealImages{Rig: r}, RawSource(r.T, "") }
	nightly := api.BackupPolicySetArgs{Name: "nightly", Dir: dir}
	blind := &[2]command.Outcome{command.NotYet, command.NotYet}
	return map[string]LostKind{
		"migrate": {api.KindGuestMigrate, MigrateArgs, (*Rig).StartVM1, command.Done, command.NotDone, nil},
		"migrate, off": {
			api.KindGuestMigrate,
			api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true},
			off, command.Done, command.NotDone,
			&[2]command.Outcome{command.NotYet, command.NotDone},
		},
		"migrate, off, defined": {
			api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}, none, command.NotYet, command.NotYet, nil,
		},
		"guest to host": {
			api.KindGuestMove,
			api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"},
			(*Rig).StartVM1, command.Done, command.NotDone,
			&[2]command.Outcome{command.Done, command.NotYet},
		},
		"guest to host, off": {
			api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}, off, command.Done, command.NotDone, blind,
		},
		"guest to group": {
			api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}, none, command.Done, command.NotDone, blind,
		},
		"file to group": {
			api.KindGuestMove, FileToVG, func(r *Rig) { r.VM1InFile("vm1.img") }, command.Done, command.NotDone, blind,
		},
		"guest to dir":      {api.KindGuestMove, toDir, toDirectory(toDir, ""), command.NotYet, command.NotDone, blind},
		"with volumes":      {api.KindGuestMove, WithVolumes, (*Rig).StartVM1, command.NotYet, command.NotDone, blind},
		"with volumes, off": {api.KindGuestMove, WithVolumes, off, command.NotYet, command.NotDone, blind},
		"guest snapshot, delete": {
			api.KindSnapshotDelete, SnapshotOfVM1("one"), Mergeable, command.Done, command.NotDone,
			&[2]command.Outcome{command.NotYet, command.NotDone},
		},
		"copy": {api.KindVolumeCopy, CopyArgs, none, command.Done, command.NotDone, nil},
		"copy over": {
			api.KindVolumeCopy,
			api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/old", Overwrite: true},
			full, command.NotYet,
			command.NotYet, nil,
		},
		"move": {api.KindVolumeMove, MoveArgs, none, command.Done, command.NotDone, nil},
		"move, other name": {
			api.KindVolumeMove, api.MoveArgs{Volume: "/dev/vg_san/vm1", ToVG: "vg_two", Name: "x"}, none, command.Done, command.NotDone, nil,
		},
		"relocate": {api.KindVolumeRelocate, relocateVM1, none, command.Done, command.NotDone, blind},
		"move lock": {
			api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"}, none, command.Done, command.NotDone, nil,
		},
		"create": {
			api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: Size}, none, command.Done, command.NotDone, nil,
		},
		"create image": {
			api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: Size, Format: "qcow2"}, none, command.Done, command.NotDone, nil,
		},
		"resize": {
			api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2*Size - 1}, none, command.Done, command.NotDone, nil,
		},
		"resize by": {
			api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: Size, Add: true}, none, command.Done, command.NotDone, blind,
		},
		"resize image": {
			api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/q", Size: 2 * Size, Format: "qcow2"}, image, command.NotYet, command.NotDone, nil,
		},
		"resize image, no more room": {
			api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/q", Size: Size + 512, Format: "qcow2"}, image, command.NotYet, command.NotYet, nil,
		},
		"compact": {api.KindVolumeCompact, CompactArgs, SparseImage, command.Done, command.NotDone, blind},
		"flatten": {
			api.KindVolumeFlatten, FlattenArgs, func(r *Rig) { LinkedClone(r, false) }, command.Done, command.NotDone, nil,
		},
		"clone":                    {api.KindGuestClone, CloneArgs, none, command.Done, command.NotDone, blind},
		"guest create":             {api.KindGuestCreate, CreateArgs(), (*Rig).AddTemplate, command.Done, command.NotDone, blind},
		"guest import":             {api.KindGuestImport, imported, appliance, command.Done, command.NotDone, blind},
		"guest delete":             {api.KindGuestDelete, DeleteVM1, none, command.Done, command.NotDone, blind},
		"guest delete, keep":       {api.KindGuestDelete, KeepVM1, none, command.Done, command.NotDone, blind},
		"guest delete, only there": {api.KindGuestDelete, KeepVM1, (*Rig).undefineElsewhere, command.NotYet, command.NotYet, nil},
		"guest set":                {api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", CPUs: 2}, none, command.NotDone, command.NotDone, nil},
		"guest pause":              {api.KindGuestPause, api.PauseArgs{Guest: "vm1"}, (*Rig).StartVM1, command.NotDone, command.NotDone, nil},
		"guest rename":             {api.KindGuestRename, RenameVM1, none, command.Done, command.NotDone, blind},
		"backup create":            {api.KindBackupCreate, created, created.Running, command.Done, command.NotYet, blind},
		"backup list":              {api.KindBackupList, &backups.Read, backups.Prepare, command.NotYet, command.NotYet, nil},
		"backup verify":            {api.KindBackupVerify, &backups.Read, backups.Prepare, command.NotYet, command.NotYet, nil},
		"backup copy":              {api.KindBackupCopy, &backups.upload, backups.Prepare, command.NotYet, command.NotYet, nil},
		"cluster restore":          {api.KindClusterRestore, &backups.site, backups.Prepare, command.NotDone, command.NotDone, nil},
		"backup prune":             {api.KindBackupPrune, &backups.Prune, backups.Prepare, command.NotYet, command.NotYet, nil},
		"backup delete":            {api.KindBackupDelete, &backups.remove, backups.Prepare, command.NotYet, command.NotYet, nil},
		"backup test":              {api.KindBackupTest, &backups.test, backups.Prepare, command.NotDone, command.NotDone, nil},
		"backup restore":           {api.KindBackupRestore, &backups.Restore, backups.Prepare, command.Done, command.NotDone, blind},
		"policy set":               {api.KindBackupPolicySet, nightly, none, command.Done, command.NotDone, blind},
		"policy delete": {api.KindBackupPolicyDelete, DeleteNightly, func(r *Rig) {
			r.Completes(api.KindBackupPolicySet, nightly)
		}, command.Done, command.NotDone, blind},
		"policy run": {api.KindBackupPolicyRun, RunNightly, func(r *Rig) {
			r.Completes(api.KindBackupPolicySet, nightly)
		}, command.Done, command.NotDone, blind},
		"backup undo":    {api.KindBackupUndo, api.BackupUndoArgs{Guest: "vm1"}, WithRestore, command.Done, command.NotDone, blind},
		"backup exclude": {api.KindBackupExclude, excludeVDA, none, command.Done, command.NotDone, blind},
		"template": {
			api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_two/old", Format: "raw"}, full, command.Done, command.NotDone, nil,
		},
		"import": {api.KindVolumeImport, in, WithImageFile(in), command.Done, command.NotDone, nil},
		"export": {api.KindVolumeExport, out, WithImageFile(out), command.NotYet, command.NotYet, nil},
		"erase":  {api.KindVolumeErase, api.EraseArgs{Volume: "vg_two/old"}, full, command.NotYet, command.NotYet, nil},
		"delete": {api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/old"}, full, command.Done, command.NotDone, nil},
		"delete zeroed": {
			api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/old", Zero: true}, full, command.Done, command.NotDone, nil,
		},
		"snapshot":          {api.KindVolumeSnapshot, SnapshotArgs, none, command.Done, command.NotDone, nil},
		"snapshot, running": {api.KindVolumeSnapshot, SnapshotArgs, (*Rig).StartVM1, command.Done, command.NotDone, nil},
		"snapshot to file": {
			api.KindVolumeSnapshot,
			api.SnapshotArgs{Volume: "vg_san/vm1", To: filepath.Join(dir, "snap")},
			none, command.NotYet,
			command.NotYet, nil,
		},
		"guest snapshot":         {api.KindSnapshotCreate, SnapshotOfVM1("one"), none, command.Done, command.NotDone, nil},
		"guest snapshot, revert": {api.KindSnapshotRevert, SnapshotOfVM1("one"), WithSnapshot, command.Done, command.NotDone, nil},
		"guest snapshot, repair": {api.KindSnapshotRepair, RepairArgs, WithSnapshot, command.NotDone, command.NotDone, nil},
		"attach": {
			api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Config: true}, data, command.NotYet, command.NotYet, nil,
		},
		"detach": {
			api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda", Config: true}, none, command.NotYet, command.NotYet, nil,
		},
	}
}

// image makes vg_two/q with an image on it, which nobody holds.
func image(r *Rig) {
	_, err := r.Cluster.SAN.AddLV("vg_two", san.LVSpec{Name: "q", Size: 12 << 20, Tags: []string{"virtlvm.format=qcow2"}})
	require.NoError(r.T, err)
	require.NoError(r.T, os.WriteFile(r.Data("vg_two/q"), san.Qcow2Image(Size, "", ""), 0o600))
}

// Unseen hides a volume group from LVM on a host.
func Unseen(t *testing.T, c *cluster.Cluster, host, vg string) {
	t.Helper()
	cluster.AddFault(t, c, san.Fault{
		Kind: san.FaultExit, Host: host, Tool: san.ToolListing, Match: vg,
		Stderr: fmt.Sprintf("  Volume group %q not found\n  Cannot process volume group %s\n", vg, vg),
	})
}

// LongKind is a command whose backend waits in the middle of its work until it is let go on.
type LongKind struct {
	Kind string
	Args any
	// Before lets the backend wait; there: it does.
	Before func(*Rig) (open func(), there func() bool)
	After  func(*Rig) // what must be so when it is done
	// All: it ends only when every host has said that it does not need the volume.
	All bool
}

// Gated lets the jobs of host a wait.
func Gated(r *Rig) (open func(), there func() bool) {
	var waits atomic.Bool
	gate := make(chan struct{})
	r.Jobs["kvm-a"].Gate = func(string, int) {
		waits.Store(true)
		<-gate
	}
	return func() { close(gate) }, waits.Load
}

// and makes what is there before a gate.
func and(first func(*Rig)) func(*Rig) (func(), func() bool) {
	return func(r *Rig) (func(), func() bool) {
		first(r)
		return Gated(r)
	}
}

// MidMigration lets a live migration wait while memory moves.
func MidMigration(r *Rig) (open func(), there func() bool) {
	r.StartVM1()
	var waits atomic.Bool
	gate := make(chan struct{})
	r.Step = func(s fakevirt.Step) error {
		if s == fakevirt.StepPerforming {
			waits.Store(true)
			<-gate
		}
		return nil
	}
	return func() { close(gate) }, waits.Load
}

// copying: the disk of a running guest catches up when it is let go on.
func copying(r *Rig) (open func(), there func() bool) {
	r.StartVM1()
	return func() { require.NoError(r.T, r.A.Virt.CatchUp(ctx, "vm1", "vda")) }, func() bool { return true }
}

// backingUp lets libvirt's backup of a running guest wait.
func backingUp(r *Rig) (open func(), there func() bool) {
	r.StartVM1()
	var waits atomic.Bool
	gate := make(chan struct{})
	r.DuringBackup = func(context.Context) error {
		waits.Store(true)
		<-gate
		return nil
	}
	return func() { close(gate) }, waits.Load
}

// LongKinds are all commands with a backend, by a name.
func LongKinds() map[string]LongKind {
	moved := func(r *Rig) {
		assert.Equal(r.T, "/dev/vg_two/vm1", r.DefinedAt())
		assert.Equal(r.T, []string{"virtlvm.superseded"}, r.Tags("vg_san/vm1"))
	}
	complete := func(name string) func(*Rig) {
		return func(r *Rig) {
			assert.True(r.T, bytes.Equal(r.Content("vg_san/vm1"), r.Content(name)))
			for _, tag := range r.Tags(name) {
				assert.NotContains(r.T, tag, model.TagIncomplete)
			}
			assert.Equal(r.T, "off", r.State(r.A, name))
		}
	}
	toDir, withFiles := new(api.GuestMoveArgs), new(api.GuestMoveArgs)
	onVolume := func(r *Rig) { assert.Equal(r.T, "/dev/vg_two/vm1", r.DefinedAt()) }
	inFile := func(r *Rig) {
		assert.Equal(r.T, toDir.ToDir+"/vm1.raw", r.DefinedAt())
		r.movedToFile(toDir)
	}
	in, out := new(api.ImportArgs), new(api.ExportArgs)
	backups, created := new(BackupCommands), new(Backup)
	onB := func(r *Rig) {
		assert.True(r.T, r.IsDefined(r.B))
		assert.Equal(r.T, "off", r.State(r.A, "vg_san/vm1"))
	}
	only := func(r *Rig) { require.NoError(r.T, os.Remove(filepath.Join(r.B.Dir, "etc/libvirt/qemu/vm1.xml"))) }
	return map[string]LongKind{
		"with volumes":          {api.KindGuestMove, WithVolumes, MidMigration, (*Rig).MigratedWithVolumes, false},
		"with volumes, off":     {api.KindGuestMove, WithVolumes, Gated, (*Rig).MigratedWithVolumes, false},
		"with volumes, sending": {api.KindGuestMove, WithVolumes, sending, (*Rig).MigratedWithVolumes, false},
		"with files, off": {
			api.KindGuestMove, withFiles, and(toDirectory(withFiles, "kvm-b")), func(r *Rig) { r.movedToFile(withFiles) }, false,
		},
		"copy": {api.KindVolumeCopy, CopyArgs, Gated, complete("vg_two/copy"), false},
		"snapshot delete": {api.KindSnapshotDelete, SnapshotOfVM1("one"), and(Mergeable), func(r *Rig) {
			assert.Equal(r.T, "/dev/vg_san/vm1", r.DefinedAt())
		}, false},
		"move, running":       {api.KindVolumeMove, MoveArgs, copying, moved, false},
		"move, off":           {api.KindVolumeMove, MoveArgs, Gated, moved, false},
		"migrate":             {api.KindGuestMigrate, MigrateArgs, MidMigration, func(r *Rig) { r.RunsOn(r.B) }, false},
		"migrate, off":        {api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}, and(only), onB, false},
		"guest to group":      {api.KindGuestMove, GuestMoveArgs, copying, moved, false},
		"guest to group, off": {api.KindGuestMove, GuestMoveArgs, Gated, moved, false},
		"file to group": {
			api.KindGuestMove, FileToVG, func(r *Rig) (func(), func() bool) { r.VM1InFile("vm1.img"); return copying(r) }, onVolume, false,
		},
		"file to group, off": {api.KindGuestMove, FileToVG, and(func(r *Rig) { r.VM1InFile("vm1.img") }), onVolume, false},
		"guest to dir": {api.KindGuestMove, toDir, func(r *Rig) (func(), func() bool) {
			toDirectory(toDir, "")(r)
			return copying(r)
		}, inFile, false},
		"guest to dir, off": {api.KindGuestMove, toDir, and(toDirectory(toDir, "")), inFile, false},
		"guest to host": {
			api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}, MidMigration, func(r *Rig) { r.RunsOn(r.B) }, false,
		},
		"compact":       {api.KindVolumeCompact, CompactArgs, and(SparseImage), Compacted, true},
		"clone":         {api.KindGuestClone, CloneArgs, Gated, complete("vg_san/new-vda"), false},
		"backup create": {api.KindBackupCreate, created, and(created.Running), created.Complete, false},
		"backup verify": {api.KindBackupVerify, &backups.Read, and(backups.Prepare), backups.count(2), false},
		"backup prune":  {api.KindBackupPrune, &backups.Prune, and(backups.Prepare), backups.count(1), false},
		"backup delete": {api.KindBackupDelete, &backups.remove, and(backups.Prepare), backups.count(1), false},
		"backup test":   {api.KindBackupTest, &backups.test, and(backups.Prepare), backups.count(2), false},
		"backup restore": {
			api.KindBackupRestore, &backups.Restore, and(backups.Prepare), func(r *Rig) { r.RestoredVolume("restored") }, false,
		},
		"import": {api.KindVolumeImport, in, and(WithImageFile(in)), complete("vg_two/imported"), false},
		"export": {api.KindVolumeExport, out, and(WithImageFile(out)), exportedTo(out), false},
		"erase": {api.KindVolumeErase, EraseArgs, and(NewWithOldVolume), func(r *Rig) {
			r.Zeros(Size)
			assert.Empty(r.T, r.Tags("vg_san/old"))
		}, false},
		"delete, zeroed": {
			api.KindVolumeDelete, DeleteArgs, and(NewWithOldVolume), func(r *Rig) { assert.False(r.T, r.Exists("vg_san/old")) }, true,
		},
		"snapshot":             {api.KindVolumeSnapshot, SnapshotArgs, Gated, complete("vg_two/snap"), false},
		"snapshot, of running": {api.KindVolumeSnapshot, SnapshotArgs, backingUp, complete("vg_two/snap"), false},
	}
}
