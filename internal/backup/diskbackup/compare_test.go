package diskbackup

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/storage"
)

// eachWay runs a test for each way to read a disk.
func eachWay(t *testing.T, test func(t *testing.T, start func(*guest))) {
	for name, start := range map[string]func(*guest){
		"stopped": func(*guest) {},
		"pull":    func(g *guest) { g.start() },
		"push":    func(g *guest) { g.startWithPush() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start)
		})
	}
}

// unrecorded changes the disk while a bitmap is disabled.
func (g *guest) unrecorded(bitmap string, commands ...string) {
	r := running{guest: g}
	require.NoError(g.t, r.bitmap(bitmap, "--disable"))
	g.io(commands...)
	require.NoError(g.t, r.bitmap(bitmap, "--enable"))
}

func (g *guest) requestComparisons() {
	adjust := g.adjust
	g.adjust = func(j *Job) {
		j.Compare = true
		adjust(j)
	}
}

func TestComparisonStoresWhatTheBitmapMissed(t *testing.T) {
	eachWay(t, func(t *testing.T, start func(*guest)) {
		for _, options := range [][]string{nil, {luksQcow2}} {
			g := newGuest(t, storage.Qcow2, "16777728", options...)
			g.io("write -P 1 0 12M", "write -P 1 16M 512")
			start(g)
			s := g.backup(first)
			g.unrecorded(s.Bitmap, "write -P 2 68k 512", "write -z 1M 5M", "write -P 3 14M 4k", "write -P 4 16M 512", "write -P 0 15M 64k")
			g.io("truncate 20M", "write -P 5 0 4k", "write -z 8M 64k", "write -P 6 18M 4k")
			g.requestComparisons()
			s = g.backup(increment)
			assert.Equal(t, backupdir.Comparison{Reason: requested, Missed: 5<<20 + 3*unit}, s.Comparison)
			assert.Less(t, s.Size, int64(3<<20))

			g.io("write -P 7 9M 4k")
			assert.Equal(t, backupdir.Comparison{Reason: requested}, g.backup(increment).Comparison)
		}
	})
}

func TestComparisonReplacesADamagedChain(t *testing.T) {
	eachWay(t, func(t *testing.T, start func(*guest)) {
		g, s := started(t)
		content, err := os.ReadFile(s.path)
		require.NoError(t, err)
		content[len(content)/4]++
		require.NoError(t, os.WriteFile(s.path, content, 0o600))
		g.run("touch", "-d", "2001-01-01", s.path)
		start(g)
		g.requestComparisons()
		assert.Zero(t, g.backup("checksum does not match").Comparison)
		assert.FileExists(t, s.path+".damaged")
	})
}

func TestChangesWithoutAWrite(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*guest)
		reason string
	}{
		"trimmed end":                 {func(g *guest) { g.io("write -zu 4M 4M") }, ""},
		"snapshot":                    {(*guest).snapshot, ""},
		"shrunk and grown":            {func(g *guest) { g.io("truncate 1M", "truncate 8M") }, changedEnd},
		"shrunk within a block":       {func(g *guest) { g.io("truncate 7164k", "truncate 8M") }, changedEnd},
		"shrunk, grown and rewritten": {func(g *guest) { g.io("truncate 1M", "truncate 9M", "write 6M 3M") }, changedEnd},
		"shrunk above a snapshot":     {func(g *guest) { g.snapshot(); g.io("truncate 1M", "truncate 8M") }, changedEnd},
		"backing file dropped":        {func(g *guest) { g.run("qemu-img", "rebase", "-u", "-b", "", g.top) }, replacedImage},
		"backing file modified":       {func(g *guest) { g.run("qemu-io", "-cwrite 0 4k", g.dir+"/disk") }, replacedImage},
		"flattened to the former name": {func(g *guest) {
			former := g.top
			g.snapshot()
			g.run("qemu-img", "convert", "--bitmaps", "-Oqcow2", g.top, g.dir+"/flat")
			require.NoError(g.t, os.Rename(g.dir+"/flat", former))
			g.top = former
		}, replacedImage},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, start func(*guest)) {
				g := newGuest(t, storage.Qcow2, "8M")
				g.io("write -P 1 0 2M")
				g.overlay()
				g.io("write -P 2 6M 1M")
				g.backup(first)
				g.io("write -P 3 3M 4k")
				tt.change(g)
				start(g)
				found := g.backup(increment).Comparison
				assert.Equal(t, tt.reason, found.Reason)
				assert.Equal(t, tt.reason == changedEnd, found.Missed > 0)
				assert.Zero(t, g.backup(increment).Comparison)
			})
		})
	}
}

func TestLargeDiskShrunkAndGrown(t *testing.T) {
	g := newGuest(t, storage.Qcow2, "100G")
	g.io("write 0 4k")
	g.backup(first)
	g.io("write 70G 4k", "write 90G 4k")
	g.backup(increment)
	g.io("write -z 90G 64k")
	assert.Zero(t, g.backup(increment).Comparison)
	g.io("truncate 50G", "truncate 100G")
	assert.Equal(t, backupdir.Comparison{Reason: changedEnd, Missed: unit}, g.backup(increment).Comparison)
}

func TestChainOfAnEarlierReleaseIsComparedOnce(t *testing.T) {
	g, s := started(t)
	ids, err := g.repo.IDs(t.Context())
	require.NoError(t, err)
	m, err := g.repo.Load(t.Context(), ids[0])
	require.NoError(t, err)
	m.Disks[0].Identities = nil
	text, err := m.Encode()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(strings.TrimSuffix(s.path, "vda.qcow2")+"manifest.json", text, 0o600))
	g.unrecorded(s.Bitmap, "write 0 4k")
	assert.Equal(t, backupdir.Comparison{Reason: unidentified, Missed: unit}, g.backup(increment).Comparison)
	assert.Zero(t, g.backup(increment).Comparison)
}
