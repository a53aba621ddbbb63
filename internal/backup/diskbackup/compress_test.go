package diskbackup

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/storage"
)

var systemImage = flag.String("system", "", "raw disk image with an operating system, for BenchmarkCompression")

func (g *guest) compress(on bool) { g.adjust = func(j *Job) { j.Compress = on } }

func (g *guest) prune(keep int) {
	reader := backupdir.Reader{FS: g.repo.FS, Secrets: g, Progress: io.Discard}
	_, err := g.repo.Prune(g.t.Context(), backupdir.Retention{Keep: keep}, reader, time.Now())
	require.NoError(g.t, err)
}

// The uncompressed increments of such a disk have small clusters.
func TestMixedChain(t *testing.T) {
	g := newGuest(t, storage.Qcow2, fmt.Sprint(5<<30+512))
	g.io("write -P 1 0 2M", "write -P 1 5G 512")
	g.backup(first)
	for i, compressed := range []bool{false, true, false, true, true} {
		g.compress(compressed)
		g.io(fmt.Sprintf("write -P %d %dk 100k", i+2, i*50), fmt.Sprintf("write -z %dk 128k", 1024+i*128))
		require.Equal(t, compressed, g.backup(increment).Compressed())
		g.prune(3 - i/2)
	}
	g.backup(increment)
}

func TestEncryptedDiskIsNotCompressed(t *testing.T) {
	g := newGuest(t, storage.Qcow2, "1M", luksQcow2)
	g.compress(true)
	g.io("write -P 1 0 1M")
	s := g.backup(first)
	require.False(t, s.Compressed())
	require.Greater(t, s.Size, int64(3<<20))
}

func reportTarget(b *testing.B, name string, ratio, target float64) {
	verdict := "ok"
	if ratio > target {
		verdict = "MISSED"
	}
	b.Logf("%s: %.2f, target %.2f: %s", name, ratio, target, verdict)
}

// fastest runs each function three times, in turn, and returns their best times in seconds.
func fastest(runs ...func()) []float64 {
	best := slices.Repeat([]float64{math.Inf(1)}, len(runs))
	for range 3 {
		for i, run := range runs {
			began := time.Now()
			run()
			best[i] = min(best[i], time.Since(began).Seconds())
		}
	}
	return best
}

// fullBackup returns a function that makes one in a new directory, and notes its image.
func (g *guest) fullBackup(compressed bool, result *saved) func() {
	return func() {
		g.compress(compressed)
		g.repo.Path = g.t.TempDir()
		var err error
		*result, err = g.try(g.t.Context())
		require.NoError(g.t, err)
	}
}

func systemGuest(b *testing.B) *guest {
	if *systemImage == "" {
		b.Skip("it needs -system")
	}
	g := newGuest(b, storage.Qcow2, "1M")
	g.run("qemu-img", "convert", "-twriteback", "-fraw", "-Oqcow2", *systemImage, g.top)
	return g
}

func BenchmarkCompression(b *testing.B) {
	b.Run("system", func(b *testing.B) {
		g := systemGuest(b)
		var image saved
		times := fastest(g.fullBackup(true, &image), func() {
			g.run("qemu-img", "convert", "-twriteback", "-c", "-Oqcow2", "-ocompression_type=zstd", g.top, b.TempDir()+"/converted")
		})
		b.Logf("%d MiB in %.1f s", image.DataSize()>>20, times[0])
		reportTarget(b, "full backup / its data", float64(image.Size)/float64(image.DataSize()), 0.42)
		reportTarget(b, "its time / qemu-img convert -c", times[0]/times[1], 0.7)
	})
	b.Run("incompressible", func(b *testing.B) {
		g := newGuest(b, storage.Raw, "1M")
		g.run("dd", "if=/dev/urandom", "of="+g.top, "bs=1M", "count=1024", "conv=fsync")
		times := fastest(g.fullBackup(true, new(saved)), g.fullBackup(false, new(saved)))
		reportTarget(b, "time / an uncompressed backup", times[0]/times[1], 1.3)
	})
	b.Run("days", func(b *testing.B) {
		plain, compressed := simulateDays(b, false), simulateDays(b, true)
		reportTarget(b, "directory after 60 days / uncompressed", compressed[len(compressed)-1]/plain[len(plain)-1], 0.5)
		b.Logf("at its largest: %.2f", slices.Max(compressed)/slices.Max(plain))
	})
}

// simulateDays keeps seven daily backups, and returns the size of the directory after each. A day replaces 2% of the data with
// other data of the system, and four fifths of that lie within one tenth of it.
func simulateDays(b *testing.B, compressed bool) (sizes []float64) {
	g := systemGuest(b)
	g.compress(compressed)
	system, err := os.Open(*systemImage)
	require.NoError(b, err)
	defer system.Close()
	var filled []int64
	data := make([]byte, unit)
	for at := int64(0); err == nil; at += unit {
		if _, err = system.ReadAt(data, at); err == nil && !bytes.Equal(data, zeros[:]) {
			filled = append(filled, at)
		}
	}

	random := rand.New(rand.NewPCG(1, 2))
	for range 60 {
		var writes []string
		for i := range len(filled) / 50 {
			among := len(filled)
			if i%5 > 0 {
				among /= 10
			}
			_, err := system.ReadAt(data, filled[random.IntN(len(filled))])
			pattern := fmt.Sprint(g.dir, "/pattern", i)
			require.NoError(b, errors.Join(err, os.WriteFile(pattern, data, 0o600)))
			writes = append(writes, fmt.Sprintf("write -q -s %s %d 64k", pattern, filled[random.IntN(among)]))
		}
		g.io(writes...)
		_, err := g.try(b.Context())
		require.NoError(b, err)
		g.prune(7)
		size, err := strconv.ParseFloat(strings.Fields(g.run("du", "-sb", g.repo.Path))[0], 64)
		require.NoError(b, err)
		sizes = append(sizes, size)
	}
	g.backup(increment)
	return sizes
}
