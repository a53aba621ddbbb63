package dest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
)

// fill returns the steps that copy size bytes from vg/a to the volume vg/b.
func fill(from, to string, size, room, bandwidth int64) []job.Step {
	p := copies.Plan{CopyArgs: api.CopyArgs{Source: "vg/a", Format: from, ToFormat: to, Bandwidth: bandwidth}}
	return VolumeTarget(model.Volume{VG: "vg", LV: "b", Size: room}).Fill(p.Copy(), size)
}

// programOf returns the command line that a step runs on a host without NBD.
func programOf(t *testing.T, s job.Step) string {
	line := strings.Join(s.Argv, " ")
	if s.Argv[0] != job.Self {
		return line
	}
	record := func(_ context.Context, argv []string, _, _ io.Writer) int {
		line = strings.Join(argv, " ")
		return 0
	}
	require.Zero(t, step.Host{Files: &hostfile.FS{Exec: record}, Stderr: t.Output()}.Run(t.Context(), s.Argv[2:]))
	return line
}

func TestFillVolume(t *testing.T) {
	const head = `json:{"driver":"raw","file":{"cache.direct":true,"filename":"/dev/vg/b"},"size":100}`
	for name, tt := range map[string]struct {
		steps []job.Step
		want  []string
	}{
		"raw": {fill("raw", "raw", 100, 100, 0), []string{
			"copying: qemu-img convert -p -n -t none -T none -f raw -O raw -W -m 16 /dev/vg/a /dev/vg/b",
			"verifying: qemu-img compare -p -T none -f raw -F raw /dev/vg/a /dev/vg/b",
		}},
		"larger destination": {fill("raw", "raw", 100, 200, 0), []string{
			"copying: qemu-img convert -p -n -t none -T none -f raw -O raw -W -m 16 /dev/vg/a /dev/vg/b",
			"verifying: qemu-img compare -p -T none -f raw -F raw /dev/vg/a " + head,
		}},
		"to qcow2, slowly": {fill("raw", "qcow2", 100, 300, 20), []string{
			": qemu-img create -q -f qcow2 /dev/vg/b 100",
			"copying: qemu-img convert -p -n -t none -T none -f raw -O qcow2 -W -m 16 -S 65536 --target-is-zero " +
				"-r 20971520 /dev/vg/a /dev/vg/b",
			"verifying: qemu-img compare -p -T none -f raw -F qcow2 /dev/vg/a /dev/vg/b",
		}},
		"from qcow2": {fill("qcow2", "raw", 100, 104, 0), []string{
			"copying: qemu-img convert -p -n -t none -T none -f qcow2 -O raw -W -m 16 /dev/vg/a /dev/vg/b",
			"verifying: qemu-img compare -p -T none -f qcow2 -F raw /dev/vg/a " + head,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var lines []string
			for _, s := range tt.steps {
				lines = append(lines, s.Phase+": "+programOf(t, s))
			}
			assert.Equal(t, tt.want, lines)
		})
	}
}

// qemu-img flushes a file only with an explicit cache mode.
func TestFillFile(t *testing.T) {
	to, err := File{Deps: deps.Deps{Files: &hostfile.FS{}}, Key: "a-7", Target: hostfile.Target{Path: t.TempDir() + "/a"}}.Create(t.Context(), Spec{})
	require.NoError(t, err)
	steps := to.Fill(copies.Plan{CopyArgs: api.CopyArgs{Source: "vg/a", Format: "raw", ToFormat: "qcow2", Bandwidth: 2}}.Copy(), 100)
	require.Len(t, steps, 2)
	for i, want := range []string{
		"qemu-img convert -p -t writeback -T none -f raw -O qcow2 -W -m 16 -S 65536 -r 2097152 /dev/vg/a ",
		"qemu-img compare -p -f raw -F qcow2 /dev/vg/a ",
	} {
		assert.Equal(t, want+to.File.Path, programOf(t, steps[i]))
	}
}

// The real qemu-img must accept the command lines, print its progress as it is parsed, and find a difference.
func TestFillWithRealQemuImg(t *testing.T) {
	t.Run("without NBD", func(t *testing.T) { fillWithRealQemuImg(t, nil, "Content mismatch at offset 2097152!") })
	t.Run("with NBD", func(t *testing.T) {
		fillWithRealQemuImg(t, step.NBDInstalled, "the copy differs from its source after offset 2097152")
	})
}

func fillWithRealQemuImg(t *testing.T, hasNBD func() bool, mismatch string) {
	for _, tt := range []struct {
		from, to string
		room     int64
	}{{"raw", "raw", 3 << 20}, {"raw", "raw", 4 << 20}, {"raw", "qcow2", 8 << 20}, {"qcow2", "raw", 4 << 20}, {"qcow2", "qcow2", 8 << 20}} {
		t.Run(tt.from+" to "+tt.to, func(t *testing.T) {
			const virtual = 3 << 20
			src, dst := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
			// Not every file system supports O_DIRECT.
			local := strings.NewReplacer("/dev/vg/a", src, "/dev/vg/b", dst, "none", "writeback", `"direct":true`, `"direct":false`)
			run := func(argv ...string) (string, error) {
				var args []string
				for _, word := range argv[1:] {
					args = append(args, local.Replace(word))
				}
				if argv[0] != job.Self {
					out, err := exec.Command(argv[0], args...).CombinedOutput()
					return string(out), err
				}
				var out strings.Builder
				host := step.Host{Files: &hostfile.FS{}, HasNBD: hasNBD, Stdout: &out, Stderr: &out}
				if code := host.Run(t.Context(), args[1:]); code != 0 {
					return out.String(), fmt.Errorf("exit code %d", code)
				}
				return out.String(), nil
			}
			require.NoError(t, os.WriteFile(src, bytes.Repeat([]byte("content "), virtual/8), 0o600))
			if tt.from == "qcow2" {
				out, err := run("qemu-img", "create", "-q", "-f", "qcow2", "/dev/vg/a", "3M")
				require.NoError(t, err, out)
			}
			require.NoError(t, os.WriteFile(dst, bytes.Repeat([]byte{0xee}, int(tt.room)), 0o600))
			var out string
			steps := fill(tt.from, tt.to, virtual, tt.room, 0)
			for _, s := range steps {
				text, err := run(s.Argv...)
				require.NoError(t, err, "%q: %s", s.Argv, text)
				if out += text; s.Phase == "copying" {
					assert.InDelta(t, 1, qemuimg.Fraction(strings.TrimSuffix(out, "\n")), 0)
				}
			}
			assert.Zero(t, qemuimg.Fraction(out), "the last step has ended")
			assert.Contains(t, []string{"", "Images are identical."}, strings.TrimSpace(qemuimg.WithoutProgress(out)))
			if tt.to != "raw" {
				return
			}
			data, err := os.ReadFile(dst)
			require.NoError(t, err)
			data[2<<20] = 'x'
			require.NoError(t, os.WriteFile(dst, data, 0o600))
			out, err = run(steps[len(steps)-1].Argv...)
			require.Error(t, err)
			assert.Equal(t, mismatch, strings.TrimSpace(qemuimg.WithoutProgress(out)))
		})
	}
}
