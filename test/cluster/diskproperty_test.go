package cluster

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/storage"
)

var (
	diskSeed  = flag.Uint64("disk.seed", 1, "first seed of TestDiskProperty")
	diskRuns  = flag.Uint64("disk.runs", 2, "number of seeds of TestDiskProperty")
	diskSteps = flag.Int("disk.steps", 30, "operations per seed of TestDiskProperty")
)

// TestDiskProperty runs random commands on real images. The disk, each snapshot and each backup must have the content
// of a byte array that received the same writes.
func TestDiskProperty(t *testing.T) {
	for seed := *diskSeed; seed < *diskSeed+*diskRuns; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			kind := []string{"luks", "thin", "raw", "thin"}[seed%4]
			w := &diskWalk{diskModel: newDiskModel(newRig(t), kind), random: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir()}
			for range *diskSteps {
				w.step()
				w.verify()
			}
			for _, b := range w.backups {
				w.restore(b)
			}
			for len(w.snapshots) > 0 {
				name := w.anySnapshot()
				w.revert(name)
				w.delete(name)
				w.verify()
			}
			w.verifyClean()
		})
	}
}

type diskWalk struct {
	*diskModel
	random  *rand.Rand
	dir     string
	backups []modelBackup // oldest first
}

type modelBackup struct {
	id   string
	want []byte
}

func (w *diskWalk) step() {
	layers, snapshots, backups := w.layerFiles("vm1"), len(w.snapshots), len(w.backups)
	type operation struct {
		name     string
		weight   int
		possible bool
		run      func()
	}
	var choices []operation
	for _, op := range []operation{
		{"snapshot", 5, snapshots < 6, func() { w.snapshot(fmt.Sprint("s", w.asked)) }},
		{"revert", 2, snapshots > 0, func() { w.revert(w.anySnapshot()) }},
		{"delete", 2, snapshots > 0, func() { w.delete(w.anySnapshot()) }},
		{"delete live", 2, snapshots > 0, func() { w.power(true); w.delete(w.anySnapshot()); w.power(false) }},
		// The new space of a raw LUKS volume has undefined content.
		{"resize", 1, len(w.want) < 4*rigSize && layers[0].Encryption.Format == "", w.grow},
		{"compact", 1, layers[0].Format == storage.Qcow2, func() { w.completes(api.KindVolumeCompact, api.CompactArgs{Volume: layers[0].Volume}) }},
		// The backup step reads a LUKS header directly from /dev, where the simulated volumes are not.
		{"backup", 4, w.images.driver != storage.LUKS, w.backUp},
		{"prune", 1, backups > 1, w.prune},
		{"restore", 1, backups > 0, func() { w.restore(w.backups[w.random.IntN(backups)]) }},
		{"change host", 1, true, func() { w.a, w.b = w.b, w.a }},
	} {
		if op.possible {
			choices = append(choices, slices.Repeat([]operation{op}, op.weight)...)
		}
	}
	for range w.random.IntN(3) {
		length := 512 * (1 + w.random.IntN(1<<w.random.IntN(14)))
		w.write(byte(max(0, w.random.IntN(300)-44)), 512*w.random.IntN((len(w.want)-length)/512+1), length)
	}
	op := choices[w.random.IntN(len(choices))]
	w.t.Logf("%s (%d layers)", op.name, len(layers))
	op.run()
}

func (w *diskWalk) anySnapshot() string {
	return slices.Sorted(maps.Keys(w.snapshots))[w.random.IntN(len(w.snapshots))]
}

func (w *diskWalk) backUp() {
	c := w.mustAsk(w.a, api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: w.dir})
	v := c.end()
	require.Equal(w.t, command.Done, v.Outcome, v.Reason)
	var b api.Backup
	require.NoError(w.t, json.Unmarshal(c.result, &b))
	w.t.Log(b.Type, b.Disks[0].Reason)
	w.backups = append(w.backups, modelBackup{b.ID, slices.Clone(w.want)})
}

func (w *diskWalk) prune() {
	w.backups = w.backups[1+w.random.IntN(len(w.backups)-1):]
	w.completes(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Dir: w.dir, Keep: len(w.backups)})
}

// restore restores to a thin volume, because a raw one is rounded up to whole extents.
func (w *diskWalk) restore(b modelBackup) {
	name := fmt.Sprint("restored", w.asked)
	w.completes(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: w.dir, Backup: b.id, Name: name, Thin: true})
	w.compare(name, b.want)
}
