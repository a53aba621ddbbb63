package qcow2

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// QEMU accepts the images, reads what was written, and can go on writing them.
func TestWriter(t *testing.T) {
	for seed := range uint64(12) {
		random, dir := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
		qemu := func(argv ...string) {
			cmd := exec.Command(argv[0], argv[1:]...)
			cmd.Dir = dir
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "seed %d: %s", seed, out)
		}
		spec := Spec{Size: 512 * (1 + random.Int64N(40_000)), Cluster: []int64{512, 4096, DefaultCluster}[seed%3]}
		want := make([]byte, spec.Size)
		if seed%2 == 1 {
			spec.Backing, want = "base", bytes.Repeat([]byte{7}, len(want))
			require.NoError(t, os.WriteFile(dir+"/raw", want, 0o600))
			qemu("qemu-img", "convert", "-fraw", "-Oqcow2", "raw", "base")
		}
		f, err := os.Create(dir + "/image")
		require.NoError(t, err)
		w := NewWriter(f, spec)
		for at := int64(0); at < spec.Size; at += DefaultCluster * (1 + random.Int64N(5)/4) {
			data := bytes.Repeat([]byte{byte(random.IntN(6))}, DefaultCluster)
			if copy(want[at:], data); data[0] == 0 {
				require.NoError(t, w.Zero(at, DefaultCluster))
			} else {
				require.NoError(t, w.Data(at, data))
			}
		}
		require.NoError(t, errors.Join(w.Close(), f.Close(), os.WriteFile(dir+"/raw", want, 0o600)))
		qemu("qemu-img", "check", "image")
		qemu("qemu-img", "compare", "-Fraw", "image", "raw")
		qemu("qemu-io", "-tunsafe", "-c", fmt.Sprint("write 0 ", spec.Size), "image")
		qemu("qemu-img", "check", "image")
	}
}
