package imageimport

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
)

// BenchmarkCost compares the copy steps of an import, an export and an offline move with a bare qemu-img that flushes
// its output, for `make bench`. It prints "cost NAME MILLISECONDS" for the fastest round. A file stands in for the
// volume. A move to a file has the steps of an export.
func BenchmarkCost(b *testing.B) {
	mib, _ := strconv.Atoi(cmp.Or(os.Getenv("VIRTLVM_BENCH_MIB"), "64"))
	dir, fs := b.TempDir(), &hostfile.FS{}
	target := hostfile.Target{Path: dir + "/exported"}
	volume, image, exported := dir+"/volume", dir+"/image", target.Part("key")
	convert := func(args ...string) {
		out, err := exec.Command("qemu-img", append([]string{"convert"}, args...)...).CombinedOutput()
		require.NoError(b, err, "%s", out)
	}
	step := func(f hostfile.File, argv []string) {
		for i := range argv {
			argv[i] = strings.ReplaceAll(argv[i], "/dev/vg/lv", volume)
		}
		code, err := fs.Run(b.Context(), []hostfile.File{f}, argv, io.Discard, os.Stderr)
		require.NoError(b, err)
		require.Zero(b, code)
	}
	require.NoError(b, os.WriteFile(volume, bytes.Repeat([]byte("x"), mib*managedlv.Mebibyte), 0o600))
	convert("-t", "writeback", "-O", "qcow2", volume, image)
	source, err := fs.Stat(b.Context(), image)
	require.NoError(b, err)
	in := Plan{ImportArgs: api.ImportArgs{Volume: "vg/lv", ToFormat: "raw"}, Images: []imagefile.Image{{File: source, Format: "qcow2"}}}
	lv := qemuimg.Image{Name: "/dev/vg/lv", Format: "raw", Direct: true}
	imported, _ := in.copy()
	imported.To = lv
	out := qemuimg.Copy{From: lv, To: qemuimg.Image{Name: exported.Ref(), Format: "qcow2"}, Create: true}
	move := copies.Plan{CopyArgs: api.CopyArgs{Source: image, Format: "qcow2"}, Chain: source.Ref()}.Copy()
	move.To = lv

	fastest := map[string]time.Duration{}
	for range 5 {
		for name, run := range map[string]func(){
			"import":      func() { step(source, imported.Convert()) },
			"export":      func() { step(exported, out.Convert()) },
			"move":        func() { step(source, move.Convert()) },
			"convert_in":  func() { convert("-n", "-t", "none", image, volume) },
			"convert_out": func() { convert("-t", "writeback", "-T", "none", "-O", "qcow2", volume, exported.Path) },
		} {
			require.NoError(b, os.WriteFile(exported.Path, nil, 0o600))
			began := time.Now()
			run()
			fastest[name] = min(cmp.Or(fastest[name], time.Hour), time.Since(began))
		}
	}
	for name, took := range fastest {
		fmt.Printf("\ncost %s %.2f\n", name, took.Seconds()*1000)
	}
}
