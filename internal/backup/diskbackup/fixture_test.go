package diskbackup

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

const (
	passphrase = "open-sesame"
	keyObject  = "--object=secret,id=key,data=" + passphrase
	luksQcow2  = "-oencrypt.format=luks,encrypt.iter-time=1,encrypt.key-secret=key"
)

// guest has one disk in real image files.
type guest struct {
	Libvirt
	t           testing.TB
	dir, target string
	repo        backupdir.Repo
	top, format string
	adjust      func(*Job)
	backups     int
}

func newGuest(t testing.TB, format, size string, options ...string) *guest {
	g := &guest{t: t, dir: t.TempDir(), target: "vda", format: format, adjust: func(*Job) {}}
	g.top, g.repo = g.dir+"/disk", backupdir.Repo{FS: &hostfile.FS{}, Path: g.dir + "/a, b: 'c'"}
	g.run("qemu-img", slices.Concat([]string{"create", keyObject, "-f", format}, options, []string{g.top, size})...)
	return g
}

func (*guest) Passphrase(context.Context, api.Encryption) ([]byte, error) {
	return []byte(passphrase), nil
}

func (g *guest) run(program string, args ...string) string {
	g.t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	require.NoError(g.t, err, "%q: %s", args, out)
	return string(out)
}

// chain follows the headers from an image.
func (g *guest) chain(path, format string) []Layer {
	f, err := g.repo.FS.Stat(g.t.Context(), path)
	require.NoError(g.t, err)
	h, _ := storage.ReadHeader(g.t.Context(), path, format) // a raw image has none
	l := Layer{Image: api.Image{Path: path, Format: format}, File: &f, Size: h.Size, Keys: h.Keys, HasBitmaps: h.Bitmaps > 0, Version2: slices.Contains(h.Options, storage.OptionV2)}
	if format != storage.Qcow2 {
		l.Format, l.Size = storage.Raw, f.Size-h.Keys.Length
	}
	if h.Keys.Length > 0 {
		l.Encryption = api.Encryption{Format: storage.LUKS, UUID: "11111111-2222-3333-4444-5555555555bb"}
	}
	if h.Backing == "" {
		return []Layer{l}
	}
	return append([]Layer{l}, g.chain(filepath.Join(filepath.Dir(path), filepath.Base(h.Backing)), h.BackingFormat)...)
}

func (g *guest) name(path, format string) string {
	if format == storage.LUKS {
		return qemuimg.JSONName(qemuimg.Node{"driver": format, "key-secret": "key", "file.filename": path})
	}
	var all []storage.Layer
	for _, l := range g.chain(path, format) {
		all = append(all, storage.Layer{Image: l.Image})
	}
	return qemuimg.ChainName(all[0], all[1:])
}

func (g *guest) io(commands ...string) {
	args := []string{keyObject, "-tunsafe", g.name(g.top, g.format)}
	for _, c := range commands {
		args = append(args, "-c", c)
	}
	g.run("qemu-io", args...)
}

func (g *guest) bitmaps() []string {
	found, err := Job{Files: g.repo.FS}.storedBitmaps(g.t.Context(), g.chain(g.top, g.format)[0])
	require.NoError(g.t, err)
	return slices.Sorted(maps.Keys(found))
}

func (g *guest) overlay(bitmaps ...string) {
	g.run("qemu-img", "create", "-fqcow2", "-F", g.format, "-b", g.top, g.top+"+")
	g.top, g.format = g.top+"+", storage.Qcow2
	for _, name := range bitmaps {
		g.run("qemu-img", "bitmap", "--add", g.top, name)
	}
}

func (g *guest) snapshot() { g.overlay(g.bitmaps()...) }

// saved is the result of a backup.
type saved struct {
	backupdir.Disk
	path string
}

func (g *guest) try(ctx context.Context) (saved, error) {
	g.backups++
	id, err := g.repo.Next(ctx, time.Unix(int64(g.backups), 0))
	require.NoError(g.t, err)
	chain := g.chain(g.top, g.format)
	j := Job{Files: g.repo.FS, Libvirt: g, Progress: io.Discard, Warn: func(err error) { g.t.Error(err) }, Request: Request{
		Dir: g.repo.Path, Ledger: g.dir + "/ledger", Chains: map[string][]Layer{g.target: chain},
		Manifest: backupdir.Manifest{ID: id, Disks: []backupdir.Disk{{Target: g.target, Format: chain[0].Format, VirtualSize: chain[0].Size}}},
	}}
	require.NoError(g.t, g.repo.Begin(ctx, &j.Manifest, []byte("<domain/>"), nil))
	g.adjust(&j)
	if err := j.Run(ctx); err != nil {
		return saved{}, err
	}
	m, err := g.repo.Load(ctx, id)
	require.NoError(g.t, err)
	return saved{m.Disks[0], g.repo.Image(id, g.target).Path}, nil
}

// backup requires a backup with the content of the disk: a full one for the given reason, or else an increment.
func (g *guest) backup(reason string) saved {
	g.t.Helper()
	s, err := g.try(g.t.Context())
	require.NoError(g.t, err)
	require.Equal(g.t, reason == "", s.Parent != "", s.Reason)
	require.Contains(g.t, s.Reason, reason)
	require.Equal(g.t, "Images are identical.\n", g.run("qemu-img", "compare", "-U", keyObject, g.name(g.top, g.format), g.name(s.path, storage.Qcow2)))
	return s
}

const first, increment = "no earlier backup", ""

// started returns a guest with one backup and a later write.
func started(t *testing.T) (*guest, saved) {
	g := newGuest(t, storage.Qcow2, fmt.Sprint(8<<20+512))
	g.io("write -P 1 0 2M")
	s := g.backup(first)
	g.io("write -P 2 1M 64k")
	return g, s
}
