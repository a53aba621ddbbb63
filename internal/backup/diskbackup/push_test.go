package diskbackup

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/fakevirt"
)

// scratchInFile runs a program that expects the scratch image on a device.
func scratchInFile(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
	for i := range argv {
		argv[i] = strings.NewReplacer(`"host_device"`, `"file"`, `"direct":true`, `"direct":false`).Replace(argv[i])
	}
	code, _ := new(hostfile.FS).Run(ctx, nil, argv, stdout, stderr)
	return code
}

// startWithPush is start for a QEMU whose NBD server must not be used.
func (g *guest) startWithPush() *running {
	r := g.start()
	start := g.adjust
	g.adjust = func(j *Job) {
		start(j)
		j.Push, j.Files = true, &hostfile.FS{Exec: scratchInFile}
		predicted, err := j.Increments(g.t.Context(), r)
		require.NoError(g.t, err)
		var sized sync.Once
		j.Backup = func(ctx context.Context, doc string, read func(context.Context) error) (bool, error) {
			var backup libvirtxml.DomainBackup
			require.NoError(g.t, backup.Unmarshal(doc))
			require.Nil(g.t, backup.Pull)
			require.Nil(g.t, read)
			disk := backup.Push.Disks.Disks[0]
			sized.Do(func() {
				assert.Equal(g.t, predicted[g.target], disk.Incremental, "the scratch volume was sized for this")
			})
			return false, errors.Join(fakevirt.Push(ctx, disk, passphrase, r.layers(g.target)), r.end())
		}
	}
	return r
}

func TestPushCopiesOnlyDataAndChanges(t *testing.T) {
	g := newGuest(t, storage.Qcow2, "8389120")
	g.io("write -P 1 0 2M", "write 8M 512")
	r := g.startWithPush()
	assert.Less(t, r.backup(first).Size, int64(3<<20))
	g.io("write -z 0 64k", "write -P 0 128k 64k", "discard 256k 64k", "write -P 2 1M 4k", "write -P 3 8M 512")
	assert.Less(t, r.backup(increment).Size, int64(1<<20))
	r.backup(increment) // without changes

	g.io("write -P 4 3M 4k")
	g.snapshot()
	g.io("write -P 5 4M 4k")
	r.backup(increment)
}

func TestFailedPushKeepsTheChain(t *testing.T) {
	g, s := started(t)
	r := g.startWithPush()
	r.end = func() error { return errors.New("no space") }
	_, err := r.try(t.Context())
	require.ErrorContains(t, err, "no space")
	assert.Equal(t, []string{s.Bitmap}, r.bitmaps())
	g.startWithPush().backup(increment)
}

func TestPushOfDiskGrownAboveSnapshot(t *testing.T) {
	g, _ := started(t)
	g.snapshot()
	g.io("truncate 16M", "write 12M 4k")
	g.startWithPush().backup("resized after a snapshot")
}

func TestPushOfEncryptedDisk(t *testing.T) {
	g := newGuest(t, storage.Qcow2, "8M", luksQcow2)
	r := g.startWithPush()
	g.io("write 1M 64k")
	r.backup(first)
	g.io("write -P 2 2M 64k")
	r.backup(increment)
	assert.Contains(t, g.run("qemu-img", "info", g.dir+"/scratch"), "encrypted: yes")
}
