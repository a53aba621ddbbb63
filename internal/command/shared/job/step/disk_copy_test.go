package step

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

const (
	testCluster = 64 << 10
	agedSize    = 2<<30 + 512 // it ends within a block, in the third window of a comparison
	agedData    = 16 * mib
)

func hostWithNBD(t *testing.T) Host {
	require.True(t, NBDInstalled(), "install qemu-utils and libnbd0")
	h := imageHost()
	h.HasNBD = NBDInstalled
	return h
}

func writeImage(t *testing.T, path, format string, writes ...string) {
	argv := []string{"qemu-io", "-t", "unsafe", "-f", format, path}
	for _, w := range writes {
		argv = append(argv, "-c", "write -q "+w)
	}
	imageTool(t, argv...)
}

// agedImage returns an image whose clusters were written in random order. Each ends in zeros, and one has nothing else.
func agedImage(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "aged")
	imageTool(t, "qemu-img", "create", "-f", "qcow2", path, fmt.Sprint(agedSize))
	writes := []string{"-P 0 1G 64k", "-P 9 2G 512"}
	for _, n := range rand.Perm(agedData / testCluster) {
		writes = append(writes, fmt.Sprint("-P ", 1+n%255, " ", n*testCluster, " 56k"))
	}
	writeImage(t, path, storage.Qcow2, writes...)
	return path
}

// copyOf describes the copy of a qcow2 image to a new file.
func copyOf(t *testing.T, source, format string) qemuimg.Copy {
	return qemuimg.Copy{
		From: qemuimg.Image{Name: source, Format: storage.Qcow2},
		To:   qemuimg.Image{Name: filepath.Join(t.TempDir(), "copy"), Format: format}, Create: true,
	}
}

func mustRun(t *testing.T, h Host, steps []job.Step) {
	t.Helper()
	for _, s := range steps {
		code, stdout, stderr := runStep(t.Context(), h, s.Argv)
		require.Zero(t, code, stdout+stderr)
	}
}

func countExtents(t *testing.T, path string) (n int) {
	list := func(out io.Writer) error {
		cmd := exec.Command("qemu-img", "map", "--output=json", path)
		cmd.Stdout = out
		return cmd.Run()
	}
	require.NoError(t, qemuimg.EachExtent(list, func(e qemuimg.Extent) error {
		if e.Data {
			n++
		}
		return nil
	}))
	return n
}

func TestCopyOfAnAgedImageIsNeitherFragmentedNorLarger(t *testing.T) {
	source := agedImage(t)
	file, err := new(hostfile.FS).Stat(t.Context(), source)
	require.NoError(t, err)
	file.Untrusted = true
	serial := filepath.Join(t.TempDir(), "serial")
	imageTool(t, "qemu-img", "convert", "-O", "qcow2", source, serial)
	want, err := storage.ReadUsage(t.Context(), serial)
	require.NoError(t, err)

	for name, h := range map[string]Host{"with NBD": hostWithNBD(t), "without": imageHost()} {
		t.Run(name, func(t *testing.T) {
			target := emptyFile(t)
			c := copyOf(t, file.Ref(), storage.Qcow2)
			c.To.Name = target.Ref()
			mustRun(t, h, CopySteps(c, agedSize, file, target))
			imageTool(t, "qemu-img", "compare", source, target.Path)
			assert.LessOrEqual(t, countExtents(t, target.Path), agedData/(2*mib)+1)
			got, err := storage.ReadUsage(t.Context(), target.Path)
			require.NoError(t, err)
			assert.LessOrEqual(t, got.End, want.End)
		})
	}
}

func TestComparisonFindsEachDifference(t *testing.T) {
	source := agedImage(t)
	for name, tt := range map[string]struct {
		size   int64
		write  string
		offset int64 // of the difference; -1 for none
	}{
		"one byte":               {agedSize, fmt.Sprint("-P 0 ", 9*mib+7, " 1"), 9 * mib},
		"lost data":              {agedSize, "-z -u 128k 64k", 128 << 10},
		"data in empty space":    {agedSize, "-P 1 1536M 1", 1536 * mib},
		"the last byte":          {agedSize, fmt.Sprint("-P 1 ", agedSize-1, " 1"), 2 << 30},
		"a shorter copy":         {2 << 30, "-P 0 1G 1", 2 << 30},
		"data behind the source": {3 << 30, fmt.Sprint("-P 1 ", agedSize, " 1"), 2 << 30},
		"zeros behind it":        {3 << 30, fmt.Sprint("-P 0 ", agedSize, " 1M"), -1},
		"zeros in empty space":   {agedSize, "-P 0 1536M 1M", -1},
	} {
		t.Run(name, func(t *testing.T) {
			c := copyOf(t, source, storage.Qcow2)
			imageTool(t, "qemu-img", "convert", "-O", "qcow2", source, c.To.Name)
			imageTool(t, "qemu-img", "resize", "--shrink", c.To.Name, fmt.Sprint(tt.size))
			writeImage(t, c.To.Name, storage.Qcow2, tt.write)
			code, _, stderr := runStep(t.Context(), hostWithNBD(t), CompareStep(c, agedSize).Argv)
			if tt.offset < 0 {
				assert.Zero(t, code, stderr)
				return
			}
			assert.Equal(t, exitFailure, code)
			assert.Equal(t, fmt.Sprintf("the copy differs from its source after offset %d\n", tt.offset), stderr)
		})
	}
}

func TestUnreadableSourceFailsBothSteps(t *testing.T) {
	source := agedImage(t)
	failing := qemuimg.JSONName(qemuimg.Node{"driver": storage.Qcow2, "file": qemuimg.Node{
		"driver": "blkdebug", "image": qemuimg.Node{"filename": source},
		"inject-error": []qemuimg.Node{{"event": "read_aio", "iotype": "read"}},
	}})
	for name, want := range map[string]string{source + "-missing": "No such file or directory", failing: "Input/output error"} {
		c := copyOf(t, name, storage.Qcow2)
		for _, s := range CopySteps(c, agedSize) {
			imageTool(t, "qemu-img", "convert", "-O", "qcow2", source, c.To.Name)
			code, _, stderr := runStep(t.Context(), hostWithNBD(t), s.Argv)
			assert.Equal(t, exitFailure, code)
			assert.Contains(t, stderr, want, s.Phase)
		}
	}
}

// cancelling ends a context at the first output.
type cancelling context.CancelFunc

func (cancel cancelling) Write(data []byte) (int, error) {
	cancel()
	return len(data), nil
}

func TestStoppedCopyClosesItsSource(t *testing.T) {
	sockets := t.TempDir()
	c := copyOf(t, agedImage(t), storage.Qcow2)
	c.Bandwidth = 1
	t.Setenv("TMPDIR", sockets)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	h := hostWithNBD(t)
	h.Stdout = cancelling(cancel)
	h.Stderr = io.Discard
	assert.Equal(t, 143, h.Run(ctx, CopySteps(c, agedSize)[0].Argv[2:]))

	writeImage(t, c.From.Name, storage.Qcow2, "0 512") // it needs QEMU's lock
	left, err := os.ReadDir(sockets)
	require.NoError(t, err)
	assert.Empty(t, left)
}

// qemu-nbd handles SIGTERM by waiting for its reads, as this one does forever.
func TestExportEndsWhileItsStorageHangs(t *testing.T) {
	tools := t.TempDir()
	script := "#!/bin/sh\ntrap '' TERM\necho >" + tools + "/started\nexec sleep infinity\n"
	require.NoError(t, os.WriteFile(filepath.Join(tools, qemuimg.NBDServer), []byte(script), 0o700))
	require.NoError(t, unix.Mkfifo(tools+"/started", 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		_, err := os.ReadFile(tools + "/started")
		assert.NoError(t, err)
	}()

	h := Host{Files: &hostfile.FS{Tools: []string{tools}}}
	require.ErrorIs(t, h.export(ctx, qemuimg.Image{}, nil, nil), context.Canceled)
}
