package random

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var (
	diskSeed  = flag.Uint64("disk.seed", 1, "first seed of TestDiskProperty")
	diskRuns  = flag.Uint64("disk.runs", 3, "number of seeds of TestDiskProperty")
	diskSteps = flag.Int("disk.steps", 16, "operations per seed of TestDiskProperty")
)

// TestDiskProperty runs random commands on real images. The disk, each snapshot and each backup must have the content
// of a byte array that received the same writes. A sample is the start of one seed.
func TestDiskProperty(t *testing.T) {
	suite.Sweep(t)
	runs, steps := *diskRuns, *diskSteps
	if suite.Sampled() {
		runs, steps = 1, steps/4
	}
	for seed := *diskSeed; seed < *diskSeed+runs; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			kind := []string{"thin", "luks", "raw"}[seed%3]
			w := &diskWalk{DiskModel: rig.NewDiskModel(rig.New(t), kind), random: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir()}
			for range steps {
				w.step()
				w.Verify()
			}
			for _, b := range w.backups {
				w.restore(b)
			}
			for len(w.Snapshots) > 0 {
				name := w.anySnapshot()
				w.Revert(name)
				w.Delete(name)
				w.Verify()
			}
			w.VerifyClean()
		})
	}
}

type diskWalk struct {
	*rig.DiskModel
	random  *rand.Rand
	dir     string
	done    []string      // the operations so far
	backups []modelBackup // oldest first
	tracked bool          // a bitmap has recorded all writes since the latest backup
}

type modelBackup struct {
	id   string
	want []byte
}

func (w *diskWalk) step() {
	layers, snapshots, backups := w.LayerFiles("vm1"), len(w.Snapshots), len(w.backups)
	type operation struct {
		name     string
		weight   int
		possible bool
		run      func()
	}
	var choices []operation
	for _, op := range []operation{
		{"snapshot", 5, snapshots < 6, func() { w.Snapshot(fmt.Sprint("s", w.Asked)) }},
		{"revert", 2, snapshots > 0, func() { w.Revert(w.anySnapshot()); w.tracked = false }},
		{"delete", 2, snapshots > 0, func() { w.Delete(w.anySnapshot()) }},
		{"delete live", 2, snapshots > 0, func() { w.SetPower(true); w.Delete(w.anySnapshot()); w.SetPower(false) }},
		// The new space of a raw LUKS volume has undefined content.
		{"resize", 1, len(w.Want) < 4*rig.Size && layers[0].Encryption.Format == "", w.Grow},
		{"compact", 1, layers[0].Format == storage.Qcow2, func() {
			w.Completes(api.KindVolumeCompact, api.CompactArgs{Volume: layers[0].Volume})
		}},
		{"backup", 4, true, w.backUp},
		{"prune", 1, backups > 1, w.prune},
		{"restore", 1, backups > 0, func() { w.restore(w.backups[w.random.IntN(backups)]) }},
		{"bad sector", 1, backups > 0, w.badSector},
		{"change host", 1, true, func() { w.A, w.B = w.B, w.A; w.SetPower(true); w.SetPower(false) }},
	} {
		if !slices.Contains(w.done, op.name) { // a short run should include every operation
			op.weight += 20
		}
		if op.possible {
			choices = append(choices, slices.Repeat([]operation{op}, op.weight)...)
		}
	}
	for range w.random.IntN(3) {
		length := 512 * (1 + w.random.IntN(1<<w.random.IntN(14)))
		w.Write(byte(max(0, w.random.IntN(300)-44)), 512*w.random.IntN((len(w.Want)-length)/512+1), length)
	}
	op := choices[w.random.IntN(len(choices))]
	w.T.Logf("%s (%d layers)", op.name, len(layers))
	op.run()
	w.done = append(w.done, op.name)
	if strings.HasPrefix(op.name, "delete") && layers[len(layers)-1].Format == storage.Raw {
		w.tracked = false // a commit into the raw image drops the bitmap
	}
}

func (w *diskWalk) anySnapshot() string {
	return slices.Sorted(maps.Keys(w.Snapshots))[w.random.IntN(len(w.Snapshots))]
}

func (w *diskWalk) backUp() {
	compress := w.random == nil || w.random.IntN(3) > 0
	c := w.MustAsk(w.A, api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: w.dir, Compress: compress})
	v := c.End()
	require.Equal(w.T, command.Done, v.Outcome, v.Reason)
	var b api.Backup
	require.NoError(w.T, json.Unmarshal(c.Result, &b))
	if w.tracked {
		require.Equal(w.T, "incremental", b.Type, b.Disks[0].Reason)
	}
	w.tracked = w.LayerFiles("vm1")[0].Format == storage.Qcow2
	w.backups = append(w.backups, modelBackup{b.ID, slices.Clone(w.Want)})
}

// badSector lets a verification meet an unreadable block. The next backup begins a chain, and the old one works again once the
// block does.
func (w *diskWalk) badSector() {
	repo := backupdir.Repo{Path: w.dir + "/vm1"}
	id := w.backups[len(w.backups)-1].id
	repo.FS = &hostfile.FS{Timeout: time.Hour, Fault: backupfixture.BadSector(repo.Image(id, "vda").Path, 2*rig.ClusterBytes)}
	require.ErrorContains(w.T, repo.Checker(backupdir.Contents).Verify(ctx, []string{id}), "it cannot be read")

	w.tracked = false
	w.backUp()
	healed, err := repo.Load(ctx, w.backups[len(w.backups)-1].id)
	require.NoError(w.T, err)
	require.Empty(w.T, healed.Disks[0].Parent)
	w.Completes(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1", Dir: w.dir})
}

func (w *diskWalk) prune() {
	w.backups = w.backups[1+w.random.IntN(len(w.backups)-1):]
	w.Completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: w.dir, Keep: len(w.backups)})
}

// restore restores to a thin volume, because a raw one is rounded up to whole extents.
func (w *diskWalk) restore(b modelBackup) {
	name := fmt.Sprint("restored", w.Asked)
	w.Completes(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: w.dir, Backup: b.id, Name: name, Thin: true})
	w.Compare(name, b.want)
}

// A restore replaces the disk of a guest. The snapshots of the previous disk must remain usable.
func TestRestoreOfAGuestWithSnapshots(t *testing.T) {
	suite.Ordinary(t)
	w := &diskWalk{DiskModel: rig.NewDiskModel(rig.New(t), "raw"), dir: t.TempDir()}
	w.Snapshot("one")
	w.backUp()
	w.Write(1, 512, 4096)
	w.Snapshot("two")
	w.backUp()
	w.Write(2, 0, 4096)
	w.Completes(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: w.dir, Thin: true})
	w.Want = slices.Clone(w.backups[1].want)
	w.Verify()
	w.Snapshot("restored")
	w.Delete("two")
	w.Verify()
	for _, name := range []string{"one", "restored"} {
		w.Revert(name)
		w.Verify()
	}
}

// Creating, resizing or transferring a volume leaves it locked on a host that need not run the guest's next command.
func TestGuestCommandsTakeRetainedLocks(t *testing.T) {
	suite.Ordinary(t)
	for name, run := range map[string]func(*diskWalk){
		"backup":  (*diskWalk).backUp,
		"restore": func(w *diskWalk) { w.Completes(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: w.dir}) },
		"revert":  func(w *diskWalk) { w.Revert("one") },
		"delete":  func(w *diskWalk) { w.Delete("one") },
	} {
		t.Run(name, func(t *testing.T) {
			w := &diskWalk{DiskModel: rig.NewDiskModel(rig.New(t), "thin"), dir: t.TempDir()}
			w.Snapshot("one")
			w.backUp()
			top := w.LayerFiles("vm1")[0].Volume
			_, err := w.A.Node().Locks.Transfer(ctx, api.TransferRequest{Volumes: []string{top}, To: "kvm-b"}, "test")
			require.NoError(t, err)
			require.Equal(t, "ex", w.State(w.B, top))
			run(w)
		})
	}
}
