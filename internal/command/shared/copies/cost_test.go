package copies

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// TestCost compares the steps of a copy job with a bare qemu-img for `make bench`. It prints
// "cost NAME MILLISECONDS" for the fastest round. The volumes are files of VIRTLVM_BENCH_MIB.
func TestCost(t *testing.T) {
	size, rounds := int64(8), 1
	large, _ := strconv.ParseInt(os.Getenv("VIRTLVM_BENCH_MIB"), 10, 64)
	if large > 0 {
		size, rounds = large, 5
	}
	size *= managedlv.Mebibyte
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")
	fill(t, from, size)
	fill(t, to, size)
	command := func(argv ...string) time.Duration {
		t.Helper()
		cmd := exec.Command(argv[0], argv[1:]...)
		began := time.Now()
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%q: %s", argv, out)
		return time.Since(began)
	}
	if _, err := exec.LookPath("qemu-img"); err != nil {
		fmt.Println("cost_of copy: qemu-img is not installed")
		return
	}
	cp := Plan{CopyArgs: api.CopyArgs{Source: "vg/a", Format: storage.Raw}}.Copy()
	cp.To = qemuimg.Image{Name: "/dev/vg/b", Format: storage.Raw, Direct: true}
	steps := [][]string{cp.Convert(), cp.Compare()}
	for _, argv := range steps {
		for i, word := range argv {
			argv[i] = strings.NewReplacer("/dev/vg/a", from, "/dev/vg/b", to).Replace(word)
			if large == 0 && word == "none" { // not every file system knows O_DIRECT
				argv[i] = "writeback"
			}
		}
	}
	cache := steps[0][5]
	quickest(rounds, map[string]func() time.Duration{
		"convert": func() time.Duration {
			return command("qemu-img", "convert", "-n", "-t", cache, "-T", cache, "-f", "raw", "-O", "raw", from, to)
		},
		"copy":     func() time.Duration { return command(steps[0]...) },
		"compared": func() time.Duration { return command(steps[0]...) + command(steps[1]...) },
	})
}

// fill makes a file of data.
func fill(t *testing.T, path string, size int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	require.NoError(t, err)
	piece := bytes.Repeat([]byte("content "), managedlv.Mebibyte/8)
	for at := int64(0); at < size; at += managedlv.Mebibyte {
		_, err := f.WriteAt(piece, at)
		require.NoError(t, err)
	}
	require.NoError(t, f.Sync())
	require.NoError(t, f.Close())
}

// quickest runs each some times, in turns, and prints the least time of each.
func quickest(rounds int, each map[string]func() time.Duration) {
	took := map[string]time.Duration{}
	for range rounds {
		for name, run := range each {
			if t := run(); took[name] == 0 || t < took[name] {
				took[name] = t
			}
		}
	}
	for name, least := range took {
		fmt.Printf("cost %s %.2f\n", name, float64(least.Microseconds())/1000)
	}
}
