package cluster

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
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// lostKind is a command whose executor's host dies, and what its origin makes of it.
type lostKind struct {
	kind   string
	args   any
	before func(*rig)
	// what the origin finds where it was done, and where it was never begun.
	done, never command.Outcome
	// unheard are the same where the executor has never said that it accepted it; nil: as above.
	unheard *[2]command.Outcome
}

func lostKinds(dir string) map[string]lostKind {
	none, off := func(*rig) {}, func(r *rig) {
		require.NoError(r.t, os.Remove(filepath.Join(r.b.dir, "etc/libvirt/qemu/vm1.xml")))
	}
	full := func(r *rig) { r.volume("vg_two", "old", rigSize) }
	data := func(r *rig) { r.volume("vg_two", "data", rigSize) }
	in, out, toDir := new(api.ImportArgs), new(api.ExportArgs), new(api.GuestMoveArgs)
	backups, created := new(backupCommands), new(newBackup)
	imported := new(api.GuestImportArgs)
	appliance := func(r *rig) { r.images, *imported = &realImages{r: r}, rawSource(r.t, "") }
	nightly := api.BackupPolicySetArgs{Name: "nightly", Dir: dir}
	blind := &[2]command.Outcome{notYet, notYet}
	return map[string]lostKind{
		"migrate":                    {api.KindGuestMigrate, migrateArgs, (*rig).startVM1, done, notDone, nil},
		"migrate, off":               {api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}, off, done, notDone, &[2]command.Outcome{notYet, notDone}},
		"migrate, off, defined":      {api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}, none, notYet, notYet, nil},
		"guest to host":              {api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}, (*rig).startVM1, done, notDone, &[2]command.Outcome{done, notYet}},
		"guest to host, off":         {api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}, off, done, notDone, blind},
		"guest to group":             {api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}, none, done, notDone, blind},
		"file to group":              {api.KindGuestMove, fileToVG, func(r *rig) { r.vm1InFile("vm1.img") }, done, notDone, blind},
		"guest to dir":               {api.KindGuestMove, toDir, toDirectory(toDir, ""), notYet, notDone, blind},
		"with volumes":               {api.KindGuestMove, withVolumes, (*rig).startVM1, notYet, notDone, blind},
		"with volumes, off":          {api.KindGuestMove, withVolumes, off, notYet, notDone, blind},
		"guest snapshot, delete":     {api.KindSnapshotDelete, ofVM1("one"), mergeable, done, notDone, &[2]command.Outcome{notYet, notDone}},
		"copy":                       {api.KindVolumeCopy, copyArgs, none, done, notDone, nil},
		"copy over":                  {api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/old", Overwrite: true}, full, notYet, notYet, nil},
		"move":                       {api.KindVolumeMove, moveArgs, none, done, notDone, nil},
		"move, other name":           {api.KindVolumeMove, api.MoveArgs{Volume: "/dev/vg_san/vm1", ToVG: "vg_two", Name: "x"}, none, done, notDone, nil},
		"relocate":                   {api.KindVolumeRelocate, relocateVM1, none, done, notDone, blind},
		"move lock":                  {api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToHost: "kvm-b"}, none, done, notDone, nil},
		"create":                     {api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: rigSize}, none, done, notDone, nil},
		"create image":               {api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: rigSize, Format: "qcow2"}, none, done, notDone, nil},
		"resize":                     {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2*rigSize - 1}, none, done, notDone, nil},
		"resize by":                  {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: rigSize, Add: true}, none, done, notDone, blind},
		"resize image":               {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/q", Size: 2 * rigSize, Format: "qcow2"}, image, notYet, notDone, nil},
		"resize image, no more room": {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/q", Size: rigSize + 512, Format: "qcow2"}, image, notYet, notYet, nil},
		"compact":                    {api.KindVolumeCompact, compactArgs, sparseImage, done, notDone, blind},
		"flatten":                    {api.KindVolumeFlatten, flattenArgs, func(r *rig) { linkedClone(r, false) }, done, notDone, nil},
		"clone":                      {api.KindGuestClone, cloneArgs, none, done, notDone, blind},
		"guest create":               {api.KindGuestCreate, createArgs(), (*rig).addTemplate, done, notDone, blind},
		"guest import":               {api.KindGuestImport, imported, appliance, done, notDone, blind},
		"guest delete":               {api.KindGuestDelete, deleteVM1, none, done, notDone, blind},
		"guest delete, keep":         {api.KindGuestDelete, keepVM1, none, done, notDone, blind},
		"guest delete, only there":   {api.KindGuestDelete, keepVM1, (*rig).undefineElsewhere, notYet, notYet, nil},
		"guest set":                  {api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", CPUs: 2}, none, notDone, notDone, nil},
		"guest rename":               {api.KindGuestRename, renameVM1, none, done, notDone, blind},
		"backup create":              {api.KindBackupCreate, created, created.running, done, notYet, blind},
		"backup list":                {api.KindBackupList, &backups.read, backups.prepare, notYet, notYet, nil},
		"backup verify":              {api.KindBackupVerify, &backups.read, backups.prepare, notYet, notYet, nil},
		"backup copy":                {api.KindBackupCopy, &backups.upload, backups.prepare, notYet, notYet, nil},
		"cluster restore":            {api.KindClusterRestore, &backups.site, backups.prepare, notDone, notDone, nil},
		"backup prune":               {api.KindBackupPrune, &backups.prune, backups.prepare, notYet, notYet, nil},
		"backup delete":              {api.KindBackupDelete, &backups.remove, backups.prepare, notYet, notYet, nil},
		"backup test":                {api.KindBackupTest, &backups.test, backups.prepare, notDone, notDone, nil},
		"backup restore":             {api.KindBackupRestore, &backups.restore, backups.prepare, done, notDone, blind},
		"policy set":                 {api.KindBackupPolicySet, nightly, none, done, notDone, blind},
		"policy delete":              {api.KindBackupPolicyDelete, deleteNightly, func(r *rig) { r.completes(api.KindBackupPolicySet, nightly) }, done, notDone, blind},
		"backup exclude":             {api.KindBackupExclude, excludeVDA, none, done, notDone, blind},
		"template":                   {api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_two/old", Format: "raw"}, full, done, notDone, nil},
		"import":                     {api.KindVolumeImport, in, withImageFile(in), done, notDone, nil},
		"export":                     {api.KindVolumeExport, out, withImageFile(out), notYet, notYet, nil},
		"erase":                      {api.KindVolumeErase, api.EraseArgs{Volume: "vg_two/old"}, full, notYet, notYet, nil},
		"delete":                     {api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/old"}, full, done, notDone, nil},
		"delete zeroed":              {api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/old", Zero: true}, full, done, notDone, nil},
		"snapshot":                   {api.KindVolumeSnapshot, snapshotArgs, none, done, notDone, nil},
		"snapshot, running":          {api.KindVolumeSnapshot, snapshotArgs, (*rig).startVM1, done, notDone, nil},
		"snapshot to file":           {api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/vm1", To: filepath.Join(dir, "snap")}, none, notYet, notYet, nil},
		"guest snapshot":             {api.KindSnapshotCreate, ofVM1("one"), none, done, notDone, nil},
		"guest snapshot, revert":     {api.KindSnapshotRevert, ofVM1("one"), withSnapshot, done, notDone, nil},
		"guest snapshot, repair":     {api.KindSnapshotRepair, repairArgs, withSnapshot, notDone, notDone, nil},
		"attach":                     {api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Config: true}, data, notYet, notYet, nil},
		"detach":                     {api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda", Config: true}, none, notYet, notYet, nil},
	}
}

// image makes vg_two/q with an image on it, which nobody holds.
func image(r *rig) {
	_, err := r.c.SAN.AddLV("vg_two", san.LVSpec{Name: "q", Size: 12 << 20, Tags: []string{"virtlvm.format=qcow2"}})
	require.NoError(r.t, err)
	require.NoError(r.t, os.WriteFile(r.data("vg_two/q"), san.Qcow2Image(rigSize, "", ""), 0o600))
}

// unseen hides a volume group from LVM on a host.
func unseen(t *testing.T, c *Cluster, host, vg string) {
	t.Helper()
	fault(t, c, san.Fault{
		Kind: san.FaultExit, Host: host, Tool: "lvs", Match: vg, Stderr: fmt.Sprintf("  Volume group %q not found\n  Cannot process volume group %s\n", vg, vg),
	})
}

// longKind is a command whose backend waits in the middle of its work until it is let go on.
type longKind struct {
	kind string
	args any
	// before lets the backend wait; there: it does.
	before func(*rig) (open func(), there func() bool)
	after  func(*rig) // what must be so when it is done
	// all: it ends only when every host has said that it does not need the volume.
	all bool
}

// gated lets the jobs of host a wait.
func gated(r *rig) (open func(), there func() bool) {
	var waits atomic.Bool
	gate := make(chan struct{})
	r.jobs["kvm-a"].Gate = func(string, int) {
		waits.Store(true)
		<-gate
	}
	return func() { close(gate) }, waits.Load
}

// and makes what is there before a gate.
func and(first func(*rig)) func(*rig) (func(), func() bool) {
	return func(r *rig) (func(), func() bool) {
		first(r)
		return gated(r)
	}
}

// midMigration lets a live migration wait while memory moves.
func midMigration(r *rig) (open func(), there func() bool) {
	r.startVM1()
	var waits atomic.Bool
	gate := make(chan struct{})
	r.step = func(s fakevirt.Step) error {
		if s == fakevirt.StepPerforming {
			waits.Store(true)
			<-gate
		}
		return nil
	}
	return func() { close(gate) }, waits.Load
}

// copying: the disk of a running guest catches up when it is let go on.
func copying(r *rig) (open func(), there func() bool) {
	r.startVM1()
	return func() { require.NoError(r.t, r.a.Virt.CatchUp(ctx, "vm1", "vda")) }, func() bool { return true }
}

// backingUp lets libvirt's backup of a running guest wait.
func backingUp(r *rig) (open func(), there func() bool) {
	r.startVM1()
	var waits atomic.Bool
	gate := make(chan struct{})
	r.duringBackup = func(context.Context) error {
		waits.Store(true)
		<-gate
		return nil
	}
	return func() { close(gate) }, waits.Load
}

// longKinds are all commands with a backend, by a name.
func longKinds() map[string]longKind {
	moved := func(r *rig) {
		assert.Equal(r.t, "/dev/vg_two/vm1", r.definedAt())
		assert.Equal(r.t, []string{"virtlvm.superseded"}, r.tags("vg_san/vm1"))
	}
	complete := func(name string) func(*rig) {
		return func(r *rig) {
			assert.True(r.t, bytes.Equal(r.content("vg_san/vm1"), r.content(name)))
			for _, tag := range r.tags(name) {
				assert.NotContains(r.t, tag, model.TagIncomplete)
			}
			assert.Equal(r.t, "off", r.state(r.a, name))
		}
	}
	toDir, withFiles := new(api.GuestMoveArgs), new(api.GuestMoveArgs)
	onVolume := func(r *rig) { assert.Equal(r.t, "/dev/vg_two/vm1", r.definedAt()) }
	inFile := func(r *rig) {
		assert.Equal(r.t, toDir.ToDir+"/vm1.raw", r.definedAt())
		r.movedToFile(toDir)
	}
	in, out := new(api.ImportArgs), new(api.ExportArgs)
	backups, created := new(backupCommands), new(newBackup)
	onB := func(r *rig) {
		assert.True(r.t, r.isDefined(r.b))
		assert.Equal(r.t, "off", r.state(r.a, "vg_san/vm1"))
	}
	only := func(r *rig) { require.NoError(r.t, os.Remove(filepath.Join(r.b.dir, "etc/libvirt/qemu/vm1.xml"))) }
	return map[string]longKind{
		"with volumes":          {api.KindGuestMove, withVolumes, midMigration, (*rig).migratedWithVolumes, false},
		"with volumes, off":     {api.KindGuestMove, withVolumes, gated, (*rig).migratedWithVolumes, false},
		"with volumes, sending": {api.KindGuestMove, withVolumes, sending, (*rig).migratedWithVolumes, false},
		"with files, off":       {api.KindGuestMove, withFiles, and(toDirectory(withFiles, "kvm-b")), func(r *rig) { r.movedToFile(withFiles) }, false},
		"copy":                  {api.KindVolumeCopy, copyArgs, gated, complete("vg_two/copy"), false},
		"snapshot delete":       {api.KindSnapshotDelete, ofVM1("one"), and(mergeable), func(r *rig) { assert.Equal(r.t, "/dev/vg_san/vm1", r.definedAt()) }, false},
		"move, running":         {api.KindVolumeMove, moveArgs, copying, moved, false},
		"move, off":             {api.KindVolumeMove, moveArgs, gated, moved, false},
		"migrate":               {api.KindGuestMigrate, migrateArgs, midMigration, func(r *rig) { r.runsOn(r.b) }, false},
		"migrate, off":          {api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}, and(only), onB, false},
		"guest to group":        {api.KindGuestMove, guestMoveArgs, copying, moved, false},
		"guest to group, off":   {api.KindGuestMove, guestMoveArgs, gated, moved, false},
		"file to group":         {api.KindGuestMove, fileToVG, func(r *rig) (func(), func() bool) { r.vm1InFile("vm1.img"); return copying(r) }, onVolume, false},
		"file to group, off":    {api.KindGuestMove, fileToVG, and(func(r *rig) { r.vm1InFile("vm1.img") }), onVolume, false},
		"guest to dir":          {api.KindGuestMove, toDir, func(r *rig) (func(), func() bool) { toDirectory(toDir, "")(r); return copying(r) }, inFile, false},
		"guest to dir, off":     {api.KindGuestMove, toDir, and(toDirectory(toDir, "")), inFile, false},
		"guest to host":         {api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}, midMigration, func(r *rig) { r.runsOn(r.b) }, false},
		"compact":               {api.KindVolumeCompact, compactArgs, and(sparseImage), compacted, true},
		"clone":                 {api.KindGuestClone, cloneArgs, gated, complete("vg_san/new-vda"), false},
		"backup create":         {api.KindBackupCreate, created, and(created.running), created.complete, false},
		"backup verify":         {api.KindBackupVerify, &backups.read, and(backups.prepare), backups.count(2), false},
		"backup prune":          {api.KindBackupPrune, &backups.prune, and(backups.prepare), backups.count(1), false},
		"backup delete":         {api.KindBackupDelete, &backups.remove, and(backups.prepare), backups.count(1), false},
		"backup test":           {api.KindBackupTest, &backups.test, and(backups.prepare), backups.count(2), false},
		"backup restore":        {api.KindBackupRestore, &backups.restore, and(backups.prepare), func(r *rig) { r.restoredVolume("restored") }, false},
		"import":                {api.KindVolumeImport, in, and(withImageFile(in)), complete("vg_two/imported"), false},
		"export":                {api.KindVolumeExport, out, and(withImageFile(out)), exportedTo(out), false},
		"erase":                 {api.KindVolumeErase, eraseArgs, and(eraseRig), func(r *rig) { r.zeros(rigSize); assert.Empty(r.t, r.tags("vg_san/old")) }, false},
		"delete, zeroed":        {api.KindVolumeDelete, deleteArgs, and(eraseRig), func(r *rig) { assert.False(r.t, r.exists("vg_san/old")) }, true},
		"snapshot":              {api.KindVolumeSnapshot, snapshotArgs, gated, complete("vg_two/snap"), false},
		"snapshot, of running":  {api.KindVolumeSnapshot, snapshotArgs, backingUp, complete("vg_two/snap"), false},
	}
}
