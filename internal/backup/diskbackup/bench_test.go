package diskbackup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/backup/storagedaemon"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// BenchmarkGuestWrites counts scattered writes of 4 KiB during the first second of a backup. A storage daemon with the
// block graph of libvirt's pull mode stands for the guest's QEMU.
func BenchmarkGuestWrites(b *testing.B) {
	const size = 4 << 30
	g := newGuest(b, storage.Raw, fmt.Sprint(size))
	g.io("write 0 1G", "write 1G 1G", "write 2G 1G", "write 3G 1G")
	for share, bandwidth := range map[string]int64{"fast": 0, "slow": 20 << 20, "hung": 1} {
		g.start()
		prepare, writes := g.adjust, 0
		g.adjust = func(j *Job) {
			prepare(j)
			j.Files = &hostfile.FS{Bandwidth: bandwidth}
			j.Backup = func(ctx context.Context, _ string, read func(context.Context) error) (bool, error) {
				return false, storagedaemon.Run(ctx, g.repo.FS, nil, nil, func(m *storagedaemon.Monitor) {
					m.Do("blockdev-add", args{"driver": storage.Raw, "node-name": "disk", "file": args{"driver": "file", "filename": g.top}})
					m.Do("blockdev-add", args{"driver": storage.Qcow2, "node-name": "scratch", "backing": "disk", "file": args{"driver": "file", "filename": j.Scratch[g.target]}})
					socket := m.Export("disk", args{"writable": true})
					m.Do("blockdev-backup", args{"job-id": "backup", "device": "disk", "target": "scratch", "sync": "none"})
					m.Export(j.exportName(&disk{Disk: &j.Manifest.Disks[0]}), args{"node-name": "scratch"})
					m.Then(func() error {
						guest, err := nbd.Dial(ctx, nbd.Export{Socket: socket, Name: "disk"})
						require.NoError(b, errors.Join(err, os.Rename(socket, j.Socket)))
						defer guest.Close()
						ctx, cancel := context.WithTimeout(ctx, time.Second)
						defer cancel()
						copied := make(chan error)
						go func() { copied <- read(ctx) }()
						for ; ctx.Err() == nil; writes++ {
							require.NoError(b, guest.Write(rand.Int64N(size>>12)<<12, zeros[:4096]))
						}
						return <-copied
					})
				})
			}
		}
		for range b.N {
			_, err := g.try(b.Context())
			require.ErrorIs(b, err, context.DeadlineExceeded)
			require.NoError(b, os.RemoveAll(g.repo.Path))
		}
		b.ReportMetric(float64(writes/b.N), share+"-writes/s")
	}
}

// BenchmarkMemory reports the peak resident memory of two backups, a verification and a prune, for a disk with one
// cluster of data per GiB. The programs that they run are sampled.
func BenchmarkMemory(b *testing.B) {
	b.Run("plain", func(b *testing.B) { benchmarkMemory(b, false) })
	b.Run("compressed", func(b *testing.B) { benchmarkMemory(b, true) })
}

func benchmarkMemory(b *testing.B, compress bool) {
	for _, gib := range []int64{400, 4096} {
		g := newGuest(b, storage.Qcow2, fmt.Sprint(gib<<30))
		g.adjust = func(j *Job) { j.Compress = compress }
		var writes []string
		for i := range gib {
			writes = append(writes, fmt.Sprintf("write %dG 64k", i))
		}
		backup := func() error { _, err := g.try(b.Context()); return err }
		measure := func(name string, do func() error) {
			b.ReportMetric(peakMiB(b, do), fmt.Sprint(name, "-", gib, "GiB-MiB"))
		}
		g.io(writes...)
		measure("backup", backup)
		g.io(writes[:gib/10]...)
		require.NoError(b, backup())
		ids, _ := g.repo.IDs(b.Context())
		measure("verify", func() error { return g.repo.Checker(backupdir.Contents).Verify(b.Context(), ids) })
		measure("prune", func() error {
			reader := backupdir.Reader{FS: g.repo.FS, Progress: io.Discard}
			_, err := g.repo.Prune(b.Context(), backupdir.Retention{Delete: ids[:1]}, reader, time.Now())
			return err
		})
	}
}

func peakMiB(b *testing.B, do func() error) (peak float64) {
	debug.FreeOSMemory()
	done, pid := make(chan error, 1), strconv.Itoa(os.Getpid())
	go func() { done <- do() }()
	for len(done) == 0 {
		out, err := exec.Command("ps", "-orss=", "--pid", pid, "--ppid", pid).Output()
		require.NoError(b, err)
		sum := 0.0
		for field := range strings.FieldsSeq(string(out)) {
			kib, _ := strconv.ParseFloat(field, 64)
			sum += kib / 1024
		}
		peak = max(peak, sum)
	}
	require.NoError(b, <-done)
	return peak
}
