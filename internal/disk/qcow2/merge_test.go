package qcow2

import (
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// randomImage changes a disk with zeros, text and noise, in runs of whole clusters.
func randomImage(t *testing.T, random *rand.Rand, path string, spec Spec, disk []byte) *Image {
	f, err := os.Create(path)
	require.NoError(t, err)
	t.Cleanup(func() { f.Close() })
	w := NewWriter(f, spec)
	for at := int64(0); at < spec.Size; {
		data := make([]byte, spec.Cluster*(1+random.Int64N(9)))
		switch random.IntN(4) {
		case 0: // unchanged
		case 1:
			copy(disk[at:], data)
			require.NoError(t, w.Zero(at, int64(len(data))))
		default:
			for cluster := range slices.Chunk(data, int(spec.Cluster)) {
				_, _ = rand.NewChaCha8([32]byte{byte(random.Uint32())}).Read(cluster[:min(len(cluster), random.IntN(len(cluster)*3/2))])
			}
			clear(data[copy(disk[at:], data):])
			require.NoError(t, w.Data(at, data))
		}
		at += int64(len(data))
	}
	require.NoError(t, w.Close())
	im, err := Open(f)
	require.NoError(t, err)
	return im
}

// QEMU reads the same from a mixed chain and from each of its merges, and finds their reference counts right.
func TestMerge(t *testing.T) {
	for seed := range uint64(6) {
		random := rand.New(rand.NewPCG(seed, 1))
		dir := t.TempDir() + "/"
		var disk []byte
		check := func(name string) {
			require.NoError(t, os.WriteFile(dir+"raw", disk, 0o600))
			for _, args := range [][]string{{"check", dir + name}, {"compare", "-Fraw", dir + name, dir + "raw"}} {
				out, err := exec.Command("qemu-img", args...).CombinedOutput()
				require.NoError(t, err, "seed %d, %s: %s", seed, name, out)
			}
		}

		var chain []*Image
		names := []string{""}
		for _, name := range []string{"a", "b", "c", "d"} {
			disk = append(disk, make([]byte, sector*random.IntN(8000))...)
			cluster := []int64{1024, 4096, DefaultCluster, DefaultCluster}[random.IntN(4)]
			spec := Spec{Size: int64(len(disk)), Cluster: cluster, Backing: names[0], Compressed: random.IntN(3) > 0}
			chain = slices.Insert(chain, 0, randomImage(t, random, dir+name, spec, disk))
			names = slices.Insert(names, 0, name)
			check(name)
		}
		for images := 1; images <= len(chain); images++ {
			f, err := os.Create(dir + "merged")
			require.NoError(t, err)
			_, err = Merge(f, chain, images, names[images], func(float64) {})
			require.NoError(t, errors.Join(err, f.Close()))
			check("merged")
		}
	}
}

func TestEncryptedImagesAreNotCompressed(t *testing.T) {
	w := NewWriter(nil, Spec{Size: DefaultCluster, Keys: []byte("LUKS"), Compressed: true})
	require.ErrorContains(t, w.Data(0, make([]byte, DefaultCluster)), "cannot be compressed")
	require.Error(t, w.Close())
}
