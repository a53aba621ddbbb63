package qemuimg

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/disk/storage"
)

func qemu(t *testing.T, argv ...string) []byte {
	t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	require.NoError(t, err, "%q: %s", argv, out)
	return out
}

// usedVolume returns a file that is full of earlier data.
func usedVolume(t *testing.T, size int) string {
	path := t.TempDir() + "/volume"
	require.NoError(t, os.WriteFile(path, bytes.Repeat([]byte{0xee}, size), 0o600))
	return path
}

func openFile(path string) (*os.File, error) { return directio.Open(path, os.O_WRONLY) }

// describe returns what qemu-img says about an image, apart from its file.
func describe(t *testing.T, path string) (info map[string]any) {
	require.NoError(t, json.Unmarshal(qemu(t, "qemu-img", "info", "--output=json", "-fqcow2", path), &info))
	for _, key := range []string{"filename", "actual-size", "children"} {
		delete(info, key)
	}
	return info
}

func TestEmptyImagesEqualThoseOfQEMU(t *testing.T) {
	base := t.TempDir() + "/base"
	require.NoError(t, os.WriteFile(base, bytes.Repeat([]byte{7}, 512), 0o600))
	specs := []ImageSpec{
		{Size: 1 << 30},
		{Size: 1 << 20, Options: []string{storage.OptionV2}},
		{Size: 64 << 40},
		ImageSpec{Size: 20 << 30}.Over(base, storage.Raw),
		ImageSpec{Size: 8<<40 + 512}.Over(base, storage.Raw),
	}
	for bits := 9; bits <= 21; bits++ {
		cluster := fmt.Sprint("cluster_size=", 1<<bits)
		oneTable := int64(1) << (2*bits - 3)
		specs = append(specs, ImageSpec{Size: oneTable + 1, Options: []string{cluster}})
		overlay := ImageSpec{Size: oneTable*65 - 511, Options: []string{cluster}, Backing: base, BackingFormat: storage.Raw}
		if bits >= 14 {
			overlay.Options = append(overlay.Options, storage.OptionSubclusters)
		}
		specs = append(specs, overlay)
	}

	for _, spec := range specs {
		t.Run(fmt.Sprint(spec.Size, spec.Options), func(t *testing.T) {
			var ran lastArgs
			volume := usedVolume(t, int(2<<20+8*storage.ClusterSize(spec.Options)))
			require.NoError(t, Tool{Runner: &ran, OpenVolume: openFile}.Create(t.Context(), volume, spec))
			require.Empty(t, ran)

			reference := t.TempDir() + "/reference"
			create := createArgs([]string{"qemu-img"}, spec.Options)
			first := 0
			if spec.Backing != "" {
				create = append(create, "-F", spec.BackingFormat, "-b", spec.Backing)
				first = 7
			}
			qemu(t, append(create, reference, fmt.Sprint(spec.Size))...)
			assert.Equal(t, describe(t, reference), describe(t, volume))
			qemu(t, "qemu-img", "check", "-fqcow2", volume)

			last := (spec.Size - 1) / 512 * 512
			qemu(t, "qemu-io", "-tunsafe", "-fqcow2", volume,
				"-c", fmt.Sprint("read -P 0 ", last, " 512"), "-c", fmt.Sprint("write -P 1 ", last, " 512"), "-c", "write -P 2 512 512",
				"-c", fmt.Sprint("read -P 1 ", last, " 512"), "-c", fmt.Sprint("read -P ", first, " 0 512"), "-c", "read -P 0 1024 4096")
			qemu(t, "qemu-img", "check", "-fqcow2", volume)
		})
	}
}

func TestOtherImagesAreLeftToQEMU(t *testing.T) {
	for name, spec := range map[string]ImageSpec{
		"encrypted":         {Size: 1 << 30, Encrypted: true},
		"other option":      {Size: 1 << 30, Options: []string{"refcount_bits=8"}},
		"unit":              {Size: 1 << 30, Options: []string{"cluster_size=512k"}},
		"odd cluster":       {Size: 1 << 30, Options: []string{"cluster_size=1000"}},
		"small subclusters": {Size: 1 << 30, Options: []string{"cluster_size=4096", storage.OptionSubclusters}},
		"many refcounts":    {Size: 1 << 30, Options: []string{"cluster_size=512"}},
		"no size":           {},
		"too large":         {Size: 1 << 60},
		"volume too small":  {Size: 1 << 30, Options: []string{"cluster_size=2097152"}},
		"no backing format": {Size: 1 << 30, Backing: "/dev/vg/base"},
	} {
		var ran lastArgs
		volume := usedVolume(t, 1<<20)
		require.NoError(t, Tool{Runner: &ran, OpenVolume: openFile}.Create(t.Context(), volume, spec), name)
		assert.NotEmpty(t, ran, name)
		content, err := os.ReadFile(volume)
		require.NoError(t, err)
		assert.Equal(t, 1<<20, bytes.Count(content, []byte{0xee}), name)
	}

	_, err := OpenDevice(usedVolume(t, 1))
	assert.Error(t, err, "a file needs the truncation of qemu-img")
}

func TestImageThatQEMUHasOpenIsNotOverwritten(t *testing.T) {
	volume := usedVolume(t, 1<<20)
	user := exec.Command("qemu-io", "-fraw", volume)
	in, err := user.StdinPipe()
	require.NoError(t, err)
	out, err := user.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, user.Start())
	_, err = bufio.NewReader(out).ReadString('>') // its prompt
	require.NoError(t, err)

	err = Tool{OpenVolume: openFile}.writeEmpty(t.Context(), volume, ImageSpec{Size: 1 << 30}, nil)
	assert.ErrorIs(t, err, errNeedsQEMU)
	require.NoError(t, in.Close())
	require.NoError(t, user.Wait())
}
