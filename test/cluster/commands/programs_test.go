package commands

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// cost counts the programs of one command.
type cost struct {
	reports int // lvs, vgs and pvs, each of which scans all devices and reads whole VGs
	changes int // the other LVM commands
	queries int // lvmlockctl, sanlock, dmsetup and the rest
	peer    int // all programs on the other host
}

// budgets are the most programs that each step of programStory may run.
var budgets = map[string]cost{
	"backup.create":           {0, 2, 13, 0},
	"backup.delete":           {0, 0, 2, 0},
	"backup.exclude":          {0, 2, 9, 1},
	"backup.policy-run":       {0, 2, 9, 1},
	"backup.policy-delete":    {0, 2, 8, 1},
	"backup.policy-set":       {0, 2, 8, 1},
	"backup.prune":            {0, 0, 2, 0},
	"backup.restore":          {0, 5, 14, 3},
	"backup.test":             {0, 4, 11, 0},
	"cluster.balance":         {0, 0, 2, 0},
	"cluster.shutdown":        {0, 2, 13, 2},
	"cluster.start":           {0, 2, 13, 7},
	"guest.attach":            {0, 4, 16, 1},
	"guest.clone":             {0, 6, 22, 5},
	"guest.create":            {0, 8, 21, 4},
	"guest.delete":            {0, 3, 9, 2},
	"guest.delete layered":    {0, 5, 10, 2},
	"guest.detach":            {0, 3, 5, 0},
	"guest.import":            {0, 5, 16, 3},
	"guest.migrate":           {0, 0, 0, 0},
	"guest.migrate cold":      {2, 0, 10, 2},
	"guest.move":              {1, 10, 23, 4},
	"guest.register":          {0, 4, 12, 3},
	"guest.rename":            {0, 4, 16, 0},
	"guest.reset-state":       {0, 0, 2, 0},
	"guest.resolve":           {0, 3, 16, 4},
	"guest.set":               {0, 0, 4, 0},
	"guest.reboot":            {0, 0, 11, 0},
	"guest.start":             {0, 0, 3, 0},
	"guest.stop":              {0, 0, 2, 2},
	"guest.unregister":        {0, 3, 11, 8},
	"ha.disable":              {0, 2, 16, 4},
	"ha.enable":               {0, 2, 17, 6},
	"host.drain":              {0, 0, 6, 2},
	"host.remove":             {0, 0, 7, 4},
	"host.restore":            {0, 0, 9, 2},
	"host.sync":               {0, 0, 3, 0},
	"snapshot.create":         {0, 5, 16, 1},
	"snapshot.create first":   {0, 5, 15, 1},
	"snapshot.create stopped": {0, 6, 16, 1},
	"snapshot.delete":         {0, 9, 33, 6},
	"snapshot.repair":         {0, 2, 9, 1},
	"snapshot.revert":         {0, 8, 31, 3},
	"vg.create":               {1, 0, 12, 6},
	"vg.evacuate":             {1, 8, 49, 17},
	"vg.extend":               {0, 0, 8, 6},
	"vg.grow":                 {0, 0, 7, 4},
	"vg.reduce":               {0, 2, 20, 9},
	"vg.remove":               {1, 0, 11, 10},
	"volume.compact":          {0, 3, 32, 4},
	"volume.copy":             {0, 3, 22, 1},
	"volume.create":           {0, 2, 1, 0},
	"volume.create overlay":   {0, 5, 8, 2},
	"volume.create thin":      {0, 2, 1, 0},
	"volume.delete":           {0, 1, 9, 1},
	"volume.erase":            {0, 4, 16, 2},
	"volume.export":           {0, 2, 14, 1},
	"volume.flatten":          {0, 4, 25, 4},
	"volume.import":           {0, 3, 4, 0},
	"volume.move":             {1, 8, 26, 7},
	"volume.move live":        {1, 7, 20, 4},
	"volume.pvmove":           {0, 2, 14, 6},
	"volume.relocate":         {1, 6, 22, 7},
	"volume.resize":           {0, 3, 20, 2},
	"volume.resize live":      {0, 3, 8, 2},
	"volume.snapshot":         {0, 4, 17, 6},
	"volume.snapshot live":    {0, 3, 12, 2},
	"volume.template":         {0, 3, 22, 7},
}

// headerBudgets are the most headers of LUNs that some steps may read. Each lookup reads one for each PV, so one in a loop shows here.
var headerBudgets = map[string]int{
	"guest.create": 110, "guest.delete": 95, "guest.start": 12, "snapshot.create": 55, "volume.create": 18, "volume.delete": 30,
}

// Each LVM program takes cluster-wide locks, so their number decides how long a command takes. The hooks that libvirt calls
// during a command have tests of their own.
func TestProgramsOfCommands(t *testing.T) {
	suite.Ordinary(t)
	few, fewHeaders := countPrograms(t, 1)
	many, manyHeaders := countPrograms(t, 3)
	for name, most := range headerBudgets {
		assert.LessOrEqual(t, fewHeaders[name], most, "%s reads too many headers", name)
		assert.Equal(t, fewHeaders[name], manyHeaders[name], "the reads of %s depend on the number of volumes or guests", name)
	}
	for _, name := range slices.Sorted(maps.Keys(few)) {
		got, most := few[name], budgets[name]
		assert.True(t, got.reports <= most.reports && got.changes <= most.changes && got.queries <= most.queries && got.peer <= most.peer,
			"%s runs %+v, but its budget is %+v; -sim.story lists the programs", name, got, most)
		if !strings.HasPrefix(name, "cluster.") { // these act on the bystanders
			assert.Equal(t, got, many[name], "%s depends on the number of volumes or guests", name)
		}
	}
}

// programRig runs commands through the managers of both hosts, in simulated time.
type programRig struct {
	*rig.Rig
	manager *rig.Manager
	costs   map[string]cost
	headers map[string]int
	// bystanders is also the number of snapshots of a guest that is deleted.
	bystanders int
}

// countPrograms runs programStory among n bystanders of each sort.
func countPrograms(t *testing.T, n int) (costs map[string]cost, headers map[string]int) {
	costs = map[string]cost{}
	headers = map[string]int{}
	// qemu-storage-daemon needs the real clock, so its jobs run outside the bubble.
	outside, done := make(chan func()), make(chan struct{})
	defer close(outside)
	go func() {
		for run := range outside {
			run()
			done <- struct{}{}
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		r := &programRig{Rig: rig.New(t), costs: costs, headers: headers, bystanders: n}
		r.Images = &rig.RealImages{Rig: r.Rig}
		program := r.Program(r.A)
		r.Jobs["kvm-a"].Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) (code int) {
			if len(argv) < 3 || argv[2] != "guest-backup" {
				return program(ctx, argv, stdout, stderr)
			}
			outside <- func() { code = program(context.Background(), argv, stdout, stderr) }
			<-done
			return code
		}
		for _, h := range []*cluster.Host{r.B, r.A} {
			r.SetMemory(h, 1000)
			r.manager = r.ManageOn(h, h.Daemon().Peers(), time.After)
			defer r.manager.End()
		}
		for i := range n {
			r.addBystanders(i)
		}
		r.programStory()
	})
	return costs, headers
}

// addBystanders adds volumes and guests that no command of the story concerns.
func (r *programRig) addBystanders(i int) {
	name := func(sort string) string { return fmt.Sprint(sort, i) }
	r.AddVolume("vg_two", name("spare"), rig.Size)
	r.AddVolume("vg_san", name("stopped"), rig.Size)
	require.NoError(r.T, os.WriteFile(r.Data("vg_san/"+name("stopped")), san.Qcow2Image(rig.Size, "", ""), 0o600))
	r.AddVolume("vg_san", name("running"), rig.Size)
	r.AddVolume("vg_san", name("registered"), rig.Size)
	for _, h := range r.Cluster.Hosts {
		cluster.Define(r.T, h, name("stopped"), 100+i, cluster.Disk{Path: name("stopped"), Format: "qcow2"})
	}
	cluster.Define(r.T, r.B, name("running"), 200+i, cluster.Disk{Path: name("running")})
	require.NoError(r.T, r.B.Virt.Start(ctx, name("running")))
	cluster.Define(r.T, r.A, name("registered"), 300+i, cluster.Disk{Path: name("registered")})
	r.submit(api.KindGuestRegister, api.RegisterArgs{Guest: name("registered")})
}

func (r *programRig) submit(kind string, args any) {
	r.T.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.T, err)
	c, err := r.manager.Request(context.WithValue(ctx, cluster.TracedKey{}, true), api.CommandRequest{Kind: kind, Args: doc}, "operator uid 0")
	require.NoError(r.T, err, kind)
	for range 600 {
		synctest.Wait()
		if c, err = r.manager.View(ctx, c.ID, false); err != nil || model.CommandState(c.State).Final() {
			break
		}
		_ = r.A.Virt.CatchUp(ctx, "vm1", "vda") // if there is a block copy
		time.Sleep(time.Second)
	}
	require.NoError(r.T, err)
	require.Equal(r.T, string(model.StateCompleted), c.State, "%s: %s", kind, c.Error)
}

// count runs a command on settled hosts. name starts with its type.
func (r *programRig) count(name string, args any) {
	r.T.Helper()
	time.Sleep(5 * time.Second)
	synctest.Wait()
	r.A.Programs.TakeTraced()
	r.B.Programs.TakeTraced()
	r.A.TracedReads.Take()
	r.submit(strings.Fields(name)[0], args)
	here, there := r.A.Programs.TakeTraced(), r.B.Programs.TakeTraced()
	c := cost{peer: len(there)}
	r.headers[name] = r.A.TracedReads.Take()[san.PartHeader]
	for _, line := range here {
		switch program := strings.Fields(line)[0]; {
		case program == "lvs" || program == "vgs" || program == "pvs":
			c.reports++
		case strings.HasPrefix(program, "lv") && program != "lvmlockctl":
			c.changes++
		default:
			c.queries++
		}
	}
	if r.costs[name] = c; *rig.ShowStory {
		r.T.Logf("%s: %+v\n%s\npeer:\n%s", name, c, strings.Join(here, "\n"), strings.Join(there, "\n"))
	}
}

// programStory runs every command type.
func (r *programRig) programStory() {
	r.AddVolume("vg_san", "old", rig.Size)
	file, dir := r.T.TempDir()+"/a.raw", r.T.TempDir()
	r.count("volume.create", api.CreateArgs{Volume: "vg_san/a", Size: rig.Size})
	r.count("volume.resize", api.ResizeArgs{Volume: "vg_san/a", Size: 2 * rig.Size})
	r.count("volume.create thin", api.CreateArgs{Volume: "vg_two/thin", Size: rig.Size, Thin: true})
	r.count("volume.compact", api.CompactArgs{Volume: "vg_two/thin"})
	r.count("volume.copy", api.CopyArgs{Source: "vg_san/a", Destination: "vg_san/b"})
	r.count("volume.export", api.ExportArgs{Volume: "vg_san/a", File: file})
	r.count("volume.import", api.ImportArgs{Source: file, Volume: "vg_san/imported"})
	r.count("volume.template", api.TemplateArgs{Volume: "vg_san/imported"})
	r.count("volume.create overlay", api.CreateArgs{Volume: "vg_san/overlay", Backing: "vg_san/imported"})
	r.count("volume.flatten", api.FlattenArgs{Volume: "vg_san/overlay"})
	r.count("volume.snapshot", api.SnapshotArgs{Volume: "vg_san/a", To: "vg_san/c"})
	r.count("volume.move", api.MoveArgs{Volume: "vg_san/b", ToVG: "vg_two"})
	r.count("volume.erase", api.EraseArgs{Volume: "vg_two/b"})
	r.count("volume.delete", api.DeleteArgs{Volume: "vg_san/old"})

	r.RunOnce(r.A)
	r.count("guest.attach", api.AttachArgs{Guest: "vm1", Volume: "vg_san/a"})
	r.count("guest.move", api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Disks: []string{"vdb"}})
	r.count("guest.detach", api.DetachArgs{Guest: "vm1", Disk: "vdb"})
	r.count("guest.clone", rig.CloneArgs)
	r.submit(api.KindGuestUnregister, api.RegisterArgs{Guest: "new"})
	r.count("guest.migrate cold", api.MigrateArgs{Guest: "new", To: "kvm-b", Offline: true})
	r.count("backup.create", api.BackupCreateArgs{Guest: "vm1", Dir: dir})
	r.count("backup.list", api.BackupListArgs{Dir: dir})
	r.count("backup.verify", api.BackupVerifyArgs{Dir: dir})
	r.count("backup.prune", api.BackupPruneArgs{Guest: "vm1", Dir: dir, Keep: 1})
	r.count("backup.restore", api.BackupRestoreArgs{Guest: "vm1", Dir: dir, Name: "restored"})
	r.count("backup.policy-set", api.BackupPolicySetArgs{Name: "nightly", Dir: dir})
	r.count("backup.exclude", api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vda"}, Undo: true})
	r.count("backup.policy-run", rig.RunNightly)
	r.count("backup.policy-delete", rig.DeleteNightly)
	r.count("backup.test", api.BackupTestArgs{Guest: "vm1", Dir: dir})
	manifests, _ := filepath.Glob(dir + "/vm1/*.manifest.json")
	r.count("backup.delete", api.BackupDeleteArgs{Guest: "vm1", Dir: dir, Backup: backupdir.IDOf(manifests[0])})
	r.count("snapshot.create stopped", rig.SnapshotOfVM1("one"))
	r.count("snapshot.revert", rig.SnapshotOfVM1("one"))
	r.count("snapshot.repair", rig.RepairArgs)
	r.count("snapshot.delete", rig.SnapshotOfVM1("one"))

	r.provisionStory()
	r.StorageStory(r.count)

	r.Images = nil // the jobs of a running guest are simulated
	r.count("guest.start", api.StartArgs{Guest: "vm1", On: "kvm-a"})
	r.count("volume.resize live", api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size})
	r.count("volume.snapshot live", rig.SnapshotArgs)
	r.count("volume.move live", rig.MoveArgs)
	r.count("guest.set", api.GuestSetArgs{Guest: "vm1", CPUs: 2})
	r.count("guest.reboot", api.StopArgs{Guest: "vm1", Force: true})
	r.count("host.drain", api.DrainArgs{Host: "kvm-a"})
	r.count("host.restore", api.HostRestoreArgs{Host: "kvm-a"})
	r.count("host.sync", api.HostSyncArgs{Host: "kvm-a"})
	r.count("cluster.balance", api.BalanceArgs{})
	r.count("snapshot.create first", rig.SnapshotOfVM1("two"))
	r.count("snapshot.create", rig.SnapshotOfVM1("three"))
	r.count("guest.migrate", rig.MigrateArgs)
	r.count("guest.stop", api.StopArgs{Guest: "vm1", Force: true})
	r.count("cluster.shutdown", api.ShutdownArgs{})
	r.count("cluster.start", api.ClusterStartArgs{})

	r.AddVolume("vg_san", "vm9", rig.Size)
	cluster.Define(r.T, r.A, "vm9", 9, cluster.Disk{Path: "vm9"})
	vm9 := api.RegisterArgs{Guest: "vm9"}
	r.count("guest.register", vm9)
	r.count("ha.enable", api.HAArgs{Guest: "vm9"})
	r.count("ha.disable", vm9)
	r.Tag("vg_san/"+model.RecordLV(cluster.UUID(9)), model.TagEdited+"kvm-x")
	r.count("guest.resolve", api.ResolveEditArgs{Guest: "vm9", Keep: api.KeepStored})
	r.count("guest.unregister", vm9)
	r.DefineOn(r.A, bytes.Replace(cluster.XML("vm8", cluster.UUID(8)), []byte("</devices>"),
		[]byte("<tpm><backend type='emulator' version='2.0'/></tpm></devices>"), 1))
	r.count("guest.reset-state", api.ResetStateArgs{Guest: "vm8", TPM: true})
	r.count("guest.rename", api.GuestRenameArgs{Guest: "vm9", Name: "vm10"})
	r.count("guest.delete", api.GuestDeleteArgs{Guest: "vm10"})
	r.AddVolume("vg_san", "layered", rig.Size)
	cluster.Define(r.T, r.A, "layered", 20, cluster.Disk{Path: "layered"})
	r.submit(api.KindGuestRegister, api.RegisterArgs{Guest: "layered"})
	for i := range r.bystanders {
		r.submit(api.KindSnapshotCreate, api.GuestSnapshotArgs{Guest: "layered", Name: fmt.Sprint("s", i)})
	}
	r.count("guest.delete layered", api.GuestDeleteArgs{Guest: "layered"})
	r.AddDeadHost()
	r.count("host.remove", api.HostRemoveArgs{Host: "kvm-x"})
}

func (r *programRig) provisionStory() {
	r.AddTemplate()
	r.count("guest.create", rig.CreateArgs())
	r.count("guest.import", rig.RawSource(r.T, rig.NICWith(rig.ImportedMAC, "default")))
}
