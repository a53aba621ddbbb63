// Package backupfixture writes backups with the real qemu-img and qemu-io, without a guest.
package backupfixture

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/libvirt/gueststate"
)

const block = 64 << 10

// Series is a sequence of backups of a guest with one disk. Each changes one block.
type Series struct {
	backupdir.Repo
	Name, UUID string
	Disk       backupdir.Disk
	Key        string // the passphrase, if Disk is encrypted
	XML        []byte
	State      gueststate.Bundle
	// Later is added to the time of new backups, which is otherwise the same for all.
	Later time.Duration
	// Options are further creation options of new images, each with a leading comma.
	Options string
	// Compress makes virtlvm write the new images, compressed.
	Compress bool
	// Writes, if set, replace the block that a backup changes.
	Writes []Write
	// Content is that of the disk, by backup.
	Content map[string][]byte
}

// Write fills whole blocks with a pattern. Zeros are stored as zero clusters.
type Write struct {
	Block, Blocks int
	Pattern       byte
}

// Passphrase implements backupdir.Secrets.
func (s *Series) Passphrase(context.Context, api.Encryption) ([]byte, error) {
	return []byte(s.Key), nil
}

func (s *Series) secret() string { return "--object=secret,id=key,data=" + s.Key }

func run(t *testing.T, argv ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// emptyImages caches images by their options, which saves a process per backup.
var emptyImages sync.Map

func (s *Series) createImage(t *testing.T, path string) {
	t.Helper()
	options := fmt.Sprint("size=", s.Disk.VirtualSize, s.Options)
	if s.Disk.Encrypted() {
		options += ",encrypt.format=luks,encrypt.iter-time=1,encrypt.key-secret=key"
	}
	cached, _ := emptyImages.Load(options + s.Key)
	if image, ok := cached.([]byte); ok {
		require.NoError(t, os.WriteFile(path, image, 0o600))
		return
	}
	run(t, "qemu-img", "create", s.secret(), "-f", "qcow2", "-o", options, path)
	image, err := os.ReadFile(path)
	require.NoError(t, err)
	emptyImages.Store(options+s.Key, image)
}

// Begin writes the files of a backup without committing it.
func (s *Series) Begin(t *testing.T, full bool) backupdir.Manifest {
	t.Helper()
	id, err := s.Next(t.Context(), time.Now())
	require.NoError(t, err)
	parent, _, err := s.Parent(t.Context(), s.UUID)
	require.NoError(t, err)
	m := backupdir.Manifest{ID: id, Guest: s.Name, UUID: s.UUID, Created: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC).Add(s.Later), Disks: []backupdir.Disk{s.Disk}}
	require.NoError(t, s.Repo.Begin(t.Context(), &m, s.XML, s.State))
	path, content := s.Image(id, s.Disk.Target).Path, make([]byte, s.Disk.VirtualSize)
	var key string
	if s.Disk.Encrypted() {
		key = `,"encrypt.key-secret":"key"`
	}
	name := fmt.Sprintf(`json:{"driver":"qcow2","backing":null,"file.filename":%q%s}`, path, key)
	s.createImage(t, path)
	if parent != nil && !full {
		m.Disks[0].Parent = parent.ID
		run(t, "qemu-img", "rebase", s.secret(), "-u", "-F", "qcow2", "-b", backupdir.ImageName(parent.ID, s.Disk.Target), name)
		copy(content, s.Content[parent.ID])
	}
	pattern := byte(len(s.Content)%255 + 1)
	writes, argv := s.Writes, []string{"qemu-io", s.secret(), "-t", "unsafe", name}
	if writes == nil {
		writes = []Write{{int(pattern % 3), 1, pattern}}
	}
	for _, w := range writes {
		argv = append(argv, "-c", strings.Replace(fmt.Sprintf("write -P %d %d %d", w.Pattern, w.Block*block, w.Blocks*block), "-P 0", "-z", 1))
		copy(content[w.Block*block:], bytes.Repeat([]byte{w.Pattern}, w.Blocks*block))
	}
	s.Content[id] = content
	if s.Compress {
		s.writeCompressed(t, id, &m.Disks[0], writes)
		return m
	}
	run(t, argv...)
	image, err := os.ReadFile(path) // QEMU wrote the images of earlier releases
	require.NoError(t, err)
	m.Disks[0].Checksum, err = s.WriteImage(t.Context(), id, s.Disk.Target, func(out qcow2.Output) error {
		_, err := out.Write(image)
		return err
	})
	require.NoError(t, err)
	return m
}

func (s *Series) writeCompressed(t *testing.T, id string, d *backupdir.Disk, writes []Write) {
	t.Helper()
	spec := qcow2.Spec{Size: d.VirtualSize, Compressed: true}
	if d.Parent != "" {
		spec.Backing = backupdir.ImageName(d.Parent, d.Target)
	}
	var err error
	d.Checksum, err = s.WriteImage(t.Context(), id, d.Target, func(out qcow2.Output) error {
		image := qcow2.NewWriter(out, spec)
		for i := range int(d.VirtualSize / block) {
			if !slices.ContainsFunc(writes, func(w Write) bool { return w.Block <= i && i < w.Block+w.Blocks }) {
				continue
			}
			data := s.Content[id][i*block:][:block]
			rand.Read(data[:block/3]) // so that it compresses like real data
			require.NoError(t, image.Data(int64(i*block), data))
		}
		d.Compression = backupdir.Compression{Type: backupdir.Zstd, Data: image.Stored()}
		return image.Close()
	})
	require.NoError(t, err)
}

// BadSector returns a hostfile.FS.Fault that fails each read of one byte of a file.
func BadSector(file string, at int64) func(path string, offset, length int64) error {
	return func(path string, offset, length int64) error {
		if path == file && offset <= at && at < offset+length {
			return syscall.EIO
		}
		return nil
	}
}

// Add commits n backups, which are increments where possible, and returns their IDs.
func (s *Series) Add(t *testing.T, n int) (ids []string) {
	t.Helper()
	for range n {
		m := s.Begin(t, false)
		require.NoError(t, s.Commit(t.Context(), m))
		ids = append(ids, m.ID)
	}
	return ids
}

// Matches checks with qemu-img alone that an image, given as for --image-opts, starts with the content of a backup.
// The passphrase has the ID "key".
func (s *Series) Matches(t *testing.T, id, options string) {
	t.Helper()
	raw := t.TempDir() + "/disk"
	run(t, "qemu-img", "convert", s.secret(), "--image-opts", options, raw)
	got, err := os.ReadFile(raw)
	require.NoError(t, err)
	require.True(t, len(s.Content[id]) > 0 && bytes.HasPrefix(got, s.Content[id]), "content of backup %s", id)
}

// Flip inverts the last bit of a file.
func Flip(t *testing.T, path string) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	data[len(data)-1] ^= 1
	require.NoError(t, os.WriteFile(path, data, 0o600))
}
