package cli

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"os/exec"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTarRejectsAnInterruptedArchive(t *testing.T) {
	var whole bytes.Buffer
	out := tar.NewWriter(&whole)
	for _, size := range []int{0, 512, 700} {
		require.NoError(t, out.WriteHeader(&tar.Header{Name: "caf\xe9\n", Size: int64(size), Format: tar.FormatPAX}))
		_, err := out.Write(make([]byte, size))
		require.NoError(t, err)
	}
	require.NoError(t, out.Close())
	list := func(archive io.Reader) error {
		program := exec.CommandContext(t.Context(), "tar", "-t")
		program.Stdin = archive
		return program.Run()
	}

	for length := 0; length <= whole.Len(); length += 256 {
		var copied bytes.Buffer
		broken := io.MultiReader(bytes.NewReader(whole.Bytes()[:length]), iotest.ErrReader(io.ErrUnexpectedEOF))
		require.Error(t, new(extracted).copyArchive(&copied, broken))
		require.Error(t, list(&copied), "after %d bytes", length)
	}
	var copied bytes.Buffer
	var result extracted
	require.NoError(t, result.copyArchive(&copied, &whole))
	require.NoError(t, list(&copied))
	assert.Equal(t, extracted{Entries: 3, Size: 1212}, result)
}

func TestArchiveAppearsOnlyWhenComplete(t *testing.T) {
	dir := t.TempDir()
	require.ErrorIs(t, createComplete(dir+"/out", func(io.Writer) error { return io.ErrUnexpectedEOF }), io.ErrUnexpectedEOF)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, left)
	require.ErrorContains(t, createComplete(dir+"/out", func(io.Writer) error { return os.WriteFile(dir+"/out", nil, 0o600) }), "exists")
}

func TestFileNamesAreUnambiguous(t *testing.T) {
	for name, want := range map[string]string{
		"a b": "a b", "café": "café", "a\nb": `"a\nb"`, `"a\nb"`: `"\"a\\nb\""`, "\xff": `"\xff"`, ".. ": `".. "`, "a -> b": `"a -> b"`,
	} {
		assert.Equal(t, want, fileName(name))
	}
}
