package step

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

const usedVolumeSize = 24 * mib

// deletedData is longer than a sector, to which the end of compressed data is rounded.
var deletedData = bytes.Repeat([]byte("DELETED-"), 65)

func imageTool(t *testing.T, argv ...string) string {
	t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	require.NoError(t, err, "%q: %s", argv, out)
	return string(out)
}

// usedVolume returns a file that contains start, and then the data of a deleted volume.
func usedVolume(t *testing.T, start []byte) string {
	data := bytes.Repeat(deletedData[:8], usedVolumeSize/8)
	copy(data, start)
	path := filepath.Join(t.TempDir(), "volume")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return path
}

// imageOnUsedVolume creates a qcow2 image, and applies commands of qemu-io, or of qemu-img if they contain IMAGE.
func imageOnUsedVolume(t *testing.T, options string, commands ...string) string {
	empty := filepath.Join(t.TempDir(), "empty")
	imageTool(t, "qemu-img", "create", "-f", "qcow2", "-o", options, empty, "8M")
	start, err := os.ReadFile(empty)
	require.NoError(t, err)

	path := usedVolume(t, start)
	for _, command := range commands {
		if strings.Contains(command, "IMAGE") {
			imageTool(t, strings.Fields("qemu-img "+strings.ReplaceAll(command, "IMAGE", path))...)
		} else {
			imageTool(t, "qemu-io", "-f", "qcow2", "-d", "unmap", "-c", command, path)
		}
	}
	return path
}

func imageHost() Host {
	return Host{Files: &hostfile.FS{Timeout: time.Hour}, Sleep: func(context.Context, time.Duration) bool { return true }}
}

func copyAndVerify(t *testing.T, c ImageCopy) {
	t.Helper()
	for _, s := range c.Steps(c.Size) {
		code, _, stderr := runStep(t.Context(), imageHost(), s.Argv)
		require.Zero(t, code, stderr)
	}
}

func emptyFile(t *testing.T) hostfile.File {
	path := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	return hostfile.File{Path: path}
}

func TestImageCopyTakesOnlyTheImage(t *testing.T) {
	const some, other, snapshot = "write -P 1 0 3M", "write -P 2 1028k 4k", "snapshot -c first IMAGE"
	for name, tt := range map[string]struct {
		options  string
		commands []string
	}{
		"empty":          {"compat=1.1", nil},
		"version 2":      {"compat=0.10", []string{some, snapshot, other}},
		"snapshots":      {"compat=1.1", []string{some, snapshot, other, "snapshot -c 2 IMAGE", "discard 0 1M", "snapshot -c third IMAGE"}},
		"small clusters": {"cluster_size=512,refcount_bits=64", []string{"write -P 1 0 300k", snapshot, other}},
		"large clusters": {"cluster_size=2M", []string{other}},
		"subclusters":    {"extended_l2=on", []string{other, snapshot, "write -P 3 4M 2k", "write -P 4 4200k 6k", "write -z 4200k 2k"}},
		"zero clusters":  {"compat=1.1", []string{some, "write -z 2M 1M"}},
		"compressed":     {"compat=1.1", []string{"write -c -P 5 0 64k", "write -c -P 6 64k 128k", other, snapshot}},
		"bitmaps":        {"compat=1.1", []string{"bitmap --add IMAGE a", other, "bitmap --add IMAGE second", some}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := imageOnUsedVolume(t, tt.options, tt.commands...)
			read := func(r storage.Range) ([]byte, error) { return storage.Read(t.Context(), source, r) }
			intact, err := storage.Intact(read, usedVolumeSize)
			require.NoError(t, err)
			require.True(t, intact)

			file := emptyFile(t)
			copyAndVerify(t, ImageCopy{From: ImagePlace{Device: source}, To: ImagePlace{File: file}, Size: usedVolumeSize})
			exported, err := os.ReadFile(file.Path)
			require.NoError(t, err)
			assert.False(t, bytes.Contains(exported, deletedData))
			assert.Less(t, len(exported), usedVolumeSize)

			volume := usedVolume(t, nil)
			copyAndVerify(t, ImageCopy{From: ImagePlace{File: file}, To: ImagePlace{Device: volume}, Size: int64(len(exported))})

			for _, copied := range []string{file.Path, volume} {
				imageTool(t, "qemu-img", "check", "-f", "qcow2", copied)
				imageTool(t, "qemu-img", "compare", "-f", "qcow2", "-F", "qcow2", source, copied)
				assert.Equal(t, imageTool(t, "qemu-img", "snapshot", "-l", source), imageTool(t, "qemu-img", "snapshot", "-l", copied))
			}
			if strings.Contains(strings.Join(tt.commands, ";"), snapshot) {
				imageTool(t, "qemu-img", "snapshot", "-a", "first", source)
				imageTool(t, "qemu-img", "snapshot", "-a", "first", volume)
				imageTool(t, "qemu-img", "compare", "-f", "qcow2", "-F", "qcow2", source, volume)
			}
		})
	}
}

// After a crash, lazy reference counts do not include the newest data.
func TestImageCopyKeepsUncountedClusters(t *testing.T) {
	source := imageOnUsedVolume(t, "lazy_refcounts=on")
	crash := exec.Command("qemu-io", "-f", "qcow2", "-c", "write -P 9 1M 1M", "-c", "flush", "-c", "sigraise 9", source)
	require.Error(t, crash.Run())

	file := emptyFile(t)
	copyAndVerify(t, ImageCopy{From: ImagePlace{Device: source}, To: ImagePlace{File: file}, Size: usedVolumeSize})
	imageTool(t, "qemu-io", "-f", "qcow2", "-c", "read -P 9 1M 1M", file.Path)
}

func TestImageVerificationFindsADifference(t *testing.T) {
	source := imageOnUsedVolume(t, "compat=1.1", "write -P 81 0 64k")
	volume := usedVolume(t, nil)
	c := ImageCopy{From: ImagePlace{Device: source}, To: ImagePlace{Device: volume}, Size: usedVolumeSize}
	copyAndVerify(t, c)

	data, err := os.ReadFile(volume)
	require.NoError(t, err)
	data[bytes.Index(data, []byte("QQQQQQQQ"))] = 0
	require.NoError(t, os.WriteFile(volume, data, 0o600))
	code, _, stderr := runStep(t.Context(), imageHost(), c.Verification(c.Size).Argv)
	assert.Equal(t, exitFailure, code)
	assert.Contains(t, stderr, "the copy differs from the image")
}

func TestImageCopyRefusesAFileThatQEMUWrites(t *testing.T) {
	source := imageOnUsedVolume(t, "compat=1.1")
	writer, err := os.Open(source)
	require.NoError(t, err)
	defer writer.Close()
	require.NoError(t, unix.FcntlFlock(writer.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Whence: io.SeekStart, Start: 101, Len: 1}))

	c := ImageCopy{From: ImagePlace{File: hostfile.File{Path: source}}, To: ImagePlace{File: emptyFile(t)}, Size: usedVolumeSize}
	code, _, stderr := runStep(t.Context(), imageHost(), c.Steps(c.Size)[0].Argv)
	assert.Equal(t, exitFailure, code)
	assert.Contains(t, stderr, "another program has opened it for writing")
}
