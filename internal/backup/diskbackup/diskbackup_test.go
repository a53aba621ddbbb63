package diskbackup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/fakevirt"
	"virtlvm/test/fastluks"
)

func TestMain(m *testing.M) { os.Exit(fastluks.Run(m)) }

func TestIncrementOrFull(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*guest, saved)
		reason string
	}{
		"zeros":    {func(g *guest, _ saved) { g.io("write -z 0 64k", "write -P 0 128k 64k", "discard 256k 64k") }, increment},
		"grown":    {func(g *guest, _ saved) { g.io("truncate 16M", "write 12M 4k") }, increment},
		"snapshot": {func(g *guest, _ saved) { g.snapshot(); g.io("write 3M 4k"); g.snapshot(); g.io("write -z 3M 64k") }, increment},
		"grown above a snapshot": {func(g *guest, _ saved) {
			g.io("write 8M 512")
			g.snapshot()
			g.io("truncate 16M", "write 12M 4k", "write 1M 4k")
		}, increment},
		"requested": {func(g *guest, _ saved) { g.adjust = func(j *Job) { j.Full = g.backups == 2 } }, "requested"},
		"shrunk":    {func(g *guest, _ saved) { g.io("truncate 4M") }, "shrunk"},
		"reverted":  {func(g *guest, _ saved) { g.overlay() }, lostBitmap},
		"gap":       {func(g *guest, s saved) { g.overlay(); g.io("write 0 4k"); g.overlay(s.Bitmap) }, lostBitmap},
		"pulled":    {func(g *guest, _ saved) { g.snapshot(); g.run("qemu-img", "rebase", "-b", "", g.top) }, "no longer part"},
		"new disk":  {func(g *guest, _ saved) { g.target = "vdb" }, "not in the previous backup"},
		"missing":   {func(g *guest, s saved) { require.NoError(g.t, os.Remove(s.path)) }, "is missing"},
		"damaged":   {func(g *guest, s saved) { g.run("qemu-io", "-cwrite 0 512", s.path) }, "checksum"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g, s := started(t)
			tt.change(g, s)
			s = g.backup(tt.reason)
			g.io("write -P 9 2M 4k")
			g.backup(increment)
			assert.NotContains(t, g.bitmaps(), s.Bitmap)
		})
	}
}

func TestDisksWithoutBitmaps(t *testing.T) {
	newGuest(t, storage.Qcow2, "8M", "-o"+storage.OptionV2).backup(storage.OptionV2)
	g := newGuest(t, storage.Raw, "8M")
	g.io("write -P 0 0 8M", "write 0 4k")
	assert.Less(t, g.backup("raw disk").Size, int64(2<<20))
	g.snapshot()
	assert.Equal(t, hadNoBitmap, g.backup(increment).Comparison.Reason)
	assert.False(t, g.backup(increment).Compared())
}

func TestEncryption(t *testing.T) {
	for format, tt := range map[string][]string{storage.Qcow2: {luksQcow2, first, increment}, storage.LUKS: {"-okey-secret=key,iter-time=1", "raw disk"}} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			g := newGuest(t, format, "8M", tt[0])
			for i, reason := range tt[1:] {
				g.io(fmt.Sprintf("write -P 0x41 %dM 64k", i))
				content, err := os.ReadFile(g.backup(reason).path)
				require.NoError(t, err)
				assert.Zero(t, strings.Count(string(content), strings.Repeat("A", 32)))
			}
		})
	}
}

func TestSizeOfScatteredIncrement(t *testing.T) {
	const clusters = 100
	for _, size := range []int64{4 << 30, 100 << 30} {
		g := newGuest(t, storage.Qcow2, fmt.Sprint(size))
		g.backup(first)
		var writes []string
		for i := range int64(clusters) {
			writes = append(writes, fmt.Sprintf("write %d 4k", size/clusters*i&^0xffff))
		}
		g.io(writes...)
		got := g.backup(increment).Size
		t.Logf("disk of %d bytes: %d changed, %d stored", size, clusters<<16, got)
		assert.LessOrEqual(t, got, int64(clusters<<16*11/10+1<<20))
	}
}

func TestSeveralDirectories(t *testing.T) {
	g, _ := started(t)
	g.run("qemu-img", "bitmap", "--add", g.top, "virtnbdbackup.0")
	home := g.repo.Path
	others := func(n int) {
		for range n {
			g.repo.Path = t.TempDir()
			g.backup(first)
		}
		g.repo.Path = home
	}
	others(1)
	g.backup(increment)
	assert.Len(t, g.bitmaps(), 2)
	others(MaxBitmaps)
	assert.Equal(t, lostBitmap, g.backup(increment).Comparison.Reason)
	assert.Len(t, g.bitmaps(), MaxBitmaps)
	assert.Contains(t, g.run("qemu-img", "info", g.top), "virtnbdbackup.0")
}

type onWrite func()

func (f onWrite) Write(p []byte) (int, error) { f(); return len(p), nil }

func TestFailureKeepsTheChain(t *testing.T) {
	for message, fail := range map[string]func(j *Job, cancel func()){
		"canceled": func(j *Job, cancel func()) { j.Progress = onWrite(cancel) },
		"does not respond": func(j *Job, _ func()) {
			// The goroutine that starts the storage daemon reads the timeout. The race detector cannot see that the
			// daemon's connection follows that read, so opened orders them.
			var opened atomic.Bool
			j.Files = &hostfile.FS{Exec: func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
				opened.Store(true)
				code, _ := new(hostfile.FS).Run(ctx, nil, argv, stdout, stderr)
				return code
			}}
			j.Progress = onWrite(func() {
				if opened.Swap(false) {
					j.Files.Timeout = -1
				}
			})
		},
		"is damaged": func(j *Job, _ func()) { j.Manifest.Definition.Size++ },
	} {
		t.Run(message, func(t *testing.T) {
			g, s := started(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			g.adjust = func(j *Job) { fail(j, cancel) }
			_, err := g.try(ctx)
			require.ErrorContains(t, err, message)
			assert.Equal(t, []string{s.Bitmap}, g.bitmaps())
			g.adjust = func(*Job) {}
			g.backup(increment)
		})
	}
}

// running edits the bitmaps of a guest with qemu-img, in place of libvirt.
type running struct {
	*guest
	since string
	end   func() error
}

func (g *guest) start() *running {
	r := &running{guest: g, end: func() error { return nil }}
	g.adjust = func(j *Job) {
		j.Manifest.Running, j.Libvirt, j.Backup = true, r, r.pull
		j.Socket, j.Scratch = g.dir+"/nbd", map[string]string{g.target: g.dir + "/scratch"}
		require.NoError(g.t, os.WriteFile(g.dir+"/scratch", nil, 0o600))
	}
	return r
}

func (r *running) bitmap(name string, action ...string) error {
	top := qemuimg.ChainName(storage.Layer{Image: r.chain(r.top, r.format)[0].Image}, nil)
	return exec.Command("qemu-img", append([]string{"bitmap", keyObject, top, name}, action...)...).Run()
}

func (r *running) AddBitmap(_ context.Context, _, _, name string) error {
	return r.bitmap(name, "--add")
}

func (r *running) RemoveBitmap(_ context.Context, _, _, name string, _ ...string) error {
	if !slices.Contains(r.bitmaps(), name) {
		return nil
	}
	return r.bitmap(name, "--remove")
}

func (r *running) CopyBitmap(_ context.Context, _, _, from, to string) error {
	return r.bitmap(to, "--merge", from)
}

func (r *running) DefineCheckpoint(_ context.Context, _, _, name string) (bool, error) {
	return r.bitmap(name, "--enable") == nil, nil
}

func (r *running) layers(string) (all []fakevirt.ExportLayer) {
	for _, l := range r.chain(r.top, r.format) {
		all = append(all, fakevirt.ExportLayer{File: l.Path, Format: l.Format})
	}
	return all
}

func (r *running) pull(ctx context.Context, doc string, read func(context.Context) error) (bool, error) {
	var backup libvirtxml.DomainBackup
	require.NoError(r.t, backup.Unmarshal(doc))
	r.since = backup.Pull.Disks.Disks[0].Incremental
	stop, err := fakevirt.Export(ctx, "", backup.Pull, passphrase, r.layers)
	require.NoError(r.t, err)
	defer stop()
	return false, errors.Join(read(ctx), r.end())
}

func TestRunningGuestCopiesOnlyDataAndChanges(t *testing.T) {
	g, _ := started(t)
	assert.Less(t, g.start().backup(increment).Size, int64(512<<10))

	g = newGuest(t, storage.Raw, "8M")
	g.io("write -P 0 0 8M", "write 1M 4k")
	assert.Less(t, g.start().backup("raw disk").Size, int64(512<<10))

	g = newGuest(t, storage.Qcow2, "8T")
	g.io("write 7T 4k")
	s, err := g.start().try(t.Context())
	require.NoError(t, err)
	assert.Less(t, s.Size, int64(1<<20))
	g.run("qemu-io", "-cread -P 0xcd 7T 4k", s.path)
}

func TestScratchOfEncryptedDiskIsEncrypted(t *testing.T) {
	g := newGuest(t, storage.LUKS, "8M", "-okey-secret=key,iter-time=1")
	g.io("write 1M 5M")
	g.start().backup("raw disk")
	assert.Contains(t, g.run("qemu-img", "info", g.dir+"/scratch"), "encrypted: yes")
}

func TestRunningGuestAfterFailureAndKill(t *testing.T) {
	g, s := started(t)
	r := g.start()
	r.end = func() error { return errors.New("no space") }
	_, err := r.try(t.Context())
	require.ErrorContains(t, err, "no space")
	assert.Equal(t, []string{s.Bitmap}, r.bitmaps())
	r.end = func() error { panic("killed") }
	require.Panics(t, func() { _, _ = r.try(t.Context()) })

	r = g.start()
	next := r.backup(increment)
	assert.Equal(t, s.Bitmap, r.since)
	assert.Equal(t, []string{next.Bitmap}, r.bitmaps())
}

func TestRunningGuestGrownAboveSnapshot(t *testing.T) {
	g, _ := started(t)
	g.snapshot()
	g.io("truncate 16M")
	r := g.start()
	s := r.backup(increment)
	assert.Equal(t, s.Bitmap+"-top", r.since)
	assert.Equal(t, []string{s.Bitmap}, r.bitmaps())
}

func TestBitmapInTemplateIsKept(t *testing.T) {
	g, s := started(t)
	g.snapshot()
	run := g.start().adjust
	g.adjust = func(j *Job) { run(j); j.Chains["vda"][1].Shared = true }
	g.backup(increment)
	assert.Contains(t, g.bitmaps(), s.Bitmap)
}
