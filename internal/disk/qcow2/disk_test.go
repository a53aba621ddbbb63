package qcow2

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// zeroPadded is a file that continues with zeros.
type zeroPadded []byte

func (f zeroPadded) ReadAt(data []byte, offset int64) (int, error) {
	clear(data)
	copy(data, f[min(offset, int64(len(f))):])
	return len(data), nil
}

// diskOf opens images, newest first, and counts its reads of data.
func diskOf(t *testing.T, paths []string, reads *atomic.Int64) *Disk {
	var files []zeroPadded
	var chain []*Image
	for _, path := range paths {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		im, err := Open(zeroPadded(content))
		require.NoError(t, err)
		files = append(files, content)
		chain = append(chain, im)
	}
	disk, err := NewDisk(chain, func(image int, at Extent, use func([]byte)) error {
		reads.Add(1)
		data := make([]byte, at.Length)
		_, err := files[image].ReadAt(data, at.Offset)
		use(data)
		return err
	}, true)
	require.NoError(t, err)
	return disk
}

// writeLayer writes an image with the clusters that content returns. It omits those that are nil, and zeroes those that are empty.
func writeLayer(t *testing.T, path string, spec Spec, content func(at int64) []byte) {
	f, err := os.Create(path)
	require.NoError(t, err)
	w := NewWriter(f, spec)
	for at := int64(0); at < spec.Size; at += spec.Cluster {
		switch data := content(at); {
		case len(data) > 0:
			require.NoError(t, w.Data(at, data))
		case data != nil:
			require.NoError(t, w.Zero(at, spec.Cluster))
		}
	}
	require.NoError(t, w.Close())
	require.NoError(t, f.Close())
}

func TestDiskReadsWhatQEMUReads(t *testing.T) {
	for seed := range uint64(16) {
		random := rand.New(rand.NewPCG(seed, 0))
		noise := rand.NewChaCha8([32]byte{byte(seed)})
		dir := t.TempDir()
		var paths []string
		backing := ""
		for layer := range 3 {
			spec := Spec{
				Size: 512 * (4000 + random.Int64N(6000)), Cluster: []int64{512, 4096, DefaultCluster}[random.IntN(3)], Backing: backing,
			}
			spec.Compressed = spec.Cluster > 512 && random.IntN(2) == 0
			backing = fmt.Sprint(dir, "/", layer)
			paths = append([]string{backing}, paths...)
			writeLayer(t, backing, spec, func(at int64) []byte {
				data := make([]byte, spec.Cluster)
				choice := random.IntN(6)
				switch {
				case choice < 2 || at>>20 == int64(layer):
					return nil
				case choice == 2:
					return []byte{}
				case choice == 3:
					_, _ = noise.Read(data)
				default: // compressible
					_, _ = noise.Read(data[len(data)/2:][:100])
				}
				return data
			})
		}
		for _, argv := range [][]string{
			{"qemu-io", "-tunsafe", "-c", "write -P 5 1M 100k", "-c", "write -P 6 900k 100k", "-c", "write -z 512k 128k", paths[0]},
			{"qemu-img", "convert", "-Oraw", paths[0], dir + "/raw"},
		} {
			out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
		want, err := os.ReadFile(dir + "/raw")
		require.NoError(t, err)

		disk := diskOf(t, paths, new(atomic.Int64))
		require.EqualValues(t, len(want), disk.Size())
		for at := int64(0); at < disk.Size(); {
			got := bytes.Repeat([]byte{0xee}, int(min(1+random.Int64N(1<<19), disk.Size()-at)))
			_, err := disk.ReadAt(got, at)
			require.NoError(t, err)
			require.True(t, bytes.Equal(want[at:][:len(got)], got), "seed %d at %d", seed, at)
			at += int64(len(got))
		}
		var zeros int64
		for at := int64(0); at < disk.Size(); {
			same, isZero, err := disk.Status(at, disk.Size()-at)
			require.NoError(t, err)
			require.Positive(t, same)
			if isZero {
				require.EqualValues(t, same, bytes.Count(want[at:][:same], []byte{0}), "seed %d at %d", seed, at)
				zeros += same
			}
			at += same
		}
		assert.Positive(t, zeros)
	}
}

func TestDiskReadsEachImageOfARangeAtOnce(t *testing.T) {
	dir := t.TempDir()
	spec := Spec{Size: 2 << 20, Cluster: DefaultCluster}
	writeLayer(t, dir+"/full", spec, func(int64) []byte { return bytes.Repeat([]byte{1}, DefaultCluster) })
	spec.Backing = "full"
	writeLayer(t, dir+"/increment", spec, func(at int64) []byte {
		if at/DefaultCluster%2 == 0 {
			return nil
		}
		return bytes.Repeat([]byte{2}, DefaultCluster)
	})

	var reads atomic.Int64
	_, err := diskOf(t, []string{dir + "/increment", dir + "/full"}, &reads).ReadAt(make([]byte, spec.Size), 0)
	require.NoError(t, err)
	assert.EqualValues(t, 2, reads.Load())
}
