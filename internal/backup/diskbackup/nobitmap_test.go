package diskbackup

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/storage"
)

const refused = "it may not have a bitmap"

// refuseBitmap makes the next backups leave no bitmap, until its result is called.
func (g *guest) refuseBitmap() (allow func()) {
	before := g.adjust
	g.adjust = func(j *Job) {
		j.Chains[g.target][0].NoBitmap = refused
		before(j)
	}
	return func() { g.adjust = before }
}

// comparedBackup requires an increment of a few blocks that raises no alarm.
func (g *guest) comparedBackup(reason string) {
	g.t.Helper()
	s := g.backup(increment)
	assert.Equal(g.t, backupdir.Comparison{Reason: reason}, s.Comparison)
	assert.Less(g.t, s.Size, int64(1<<20))
}

func eachAccess(t *testing.T, test func(t *testing.T, start func(*guest))) {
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

func TestDiskGivesUpItsBitmapsAndGetsOneAgain(t *testing.T) {
	eachAccess(t, func(t *testing.T, start func(*guest)) {
		g, _ := started(t)
		g.run("qemu-img", "bitmap", "--add", g.top, bitmapName("20200101T000000Z", g.target)) // of another directory
		g.run("qemu-img", "snapshot", "-c", "before", g.top)
		g.io("write -P 3 3M 64k", "write -z 0 64k")
		start(g)

		allow := g.refuseBitmap()
		g.comparedBackup(refused)
		g.run("qemu-img", "snapshot", "-a", "before", g.top) // fails with any bitmap
		g.comparedBackup(refused)
		assert.Empty(t, g.bitmaps())

		allow()
		g.io("write -P 4 4M 64k")
		g.comparedBackup(hadNoBitmap)
		g.io("write -P 5 5M 64k")
		assert.False(t, g.backup(increment).Compared())
	})
}

func TestEveryFormatIsComparedWithoutABitmap(t *testing.T) {
	for name, options := range map[string][]string{
		"raw":       {storage.Raw},
		"version 2": {storage.Qcow2, "-o" + storage.OptionV2},
		"luks":      {storage.LUKS, "-okey-secret=key,iter-time=1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newGuest(t, options[0], "8M", options[1:]...)
			g.refuseBitmap()
			g.io("write -P 1 0 8M")
			full := g.backup(first)
			g.io("write -P 2 1M 64k")
			s := g.backup(increment)
			assert.Less(t, s.Size, full.Size-7<<20)
		})
	}
}

func TestLostBitmapOfTheSameImageIsReplacedByAComparison(t *testing.T) {
	for name, lose := range map[string]func(*guest, saved){
		"disabled": func(g *guest, s saved) { g.run("qemu-img", "bitmap", "--disable", g.top, s.Bitmap) },
		"crashed":  func(g *guest, _ saved) { _ = exec.Command("qemu-io", "-cwrite 0 4k", "-csigraise 9", g.top).Run() },
		"latest deleted": func(g *guest, _ saved) {
			require.NoError(g.t, os.Remove(strings.TrimSuffix(g.backup(increment).path, "vda.qcow2")+"manifest.json"))
		},
		"reverted": func(g *guest, s saved) {
			g.run("qemu-img", "snapshot", "-c", "before", g.top)
			require.NoError(g.t, RemoveBitmaps(g.t.Context(), g.repo.FS, g, g.chain(g.top, g.format)[0], []string{s.Bitmap}))
			g.run("qemu-img", "snapshot", "-a", "before", g.top)
			g.run("qemu-img", "snapshot", "-d", "before", g.top)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g, s := started(t)
			lose(g, s)
			g.comparedBackup(lostBitmap)
			g.io("write -P 9 2M 4k")
			assert.False(t, g.backup(increment).Compared())
			assert.NotContains(t, g.bitmaps(), s.Bitmap)
		})
	}
}
