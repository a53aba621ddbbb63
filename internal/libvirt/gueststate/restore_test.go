package gueststate

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func captured(t *testing.T, content string) Item {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, errors.Join(os.WriteFile(dir+"/file", []byte(content), 0o600), os.Chmod(dir+"/file", 0o660), os.Chmod(dir, 0o730)))
	item, err := Capture(dir)
	require.NoError(t, err)
	return item
}

func TestRestoreKeepsEveryReplacedState(t *testing.T) {
	path := t.TempDir() + "/new/tpm"
	for _, content := range []string{"0", "1", "2"} {
		require.NoError(t, Restore(path, captured(t, content), "k"))
	}
	require.NoError(t, os.Chmod(path+"/file", 0o666))
	require.NoError(t, Restore(path, captured(t, "2"), "k"), "identical content only gets its attributes")
	for i, dir := range append(Replaced(path, "k"), path) {
		data, err := os.ReadFile(dir + "/file")
		require.NoError(t, err)
		assert.Equal(t, fmt.Sprint(i), string(data))
	}
	for name, mode := range map[string]fs.FileMode{"/..": 0o711, "": 0o730, "/file": 0o660} {
		info, err := os.Stat(path + name)
		require.NoError(t, err)
		assert.Equal(t, mode, info.Mode().Perm(), name)
	}
	require.NoError(t, Remove(path))
	left, _ := filepath.Glob(path + "*")
	assert.Equal(t, Replaced(path, "k"), left)
}

func TestRestoreRefusesBadArchives(t *testing.T) {
	path, good := t.TempDir()+"/tpm", captured(t, "good")
	require.NoError(t, Restore(path, good, "k"))
	for want, h := range map[string]tar.Header{
		"checksum":         {Name: top, Mode: 0o600, Uid: os.Geteuid(), Gid: os.Getegid()},
		`entry "state/../`: {Name: top + "/../../x"},
		`entry "state"`:    {Name: top, Typeflag: tar.TypeSymlink, Linkname: "x"},
		"unknown user":     {Name: top, Uname: "no-such-account"},
		"exceeds":          {Name: top, Size: maxSize + 1},
	} {
		var b bytes.Buffer
		zip := gzip.NewWriter(&b)
		require.NoError(t, errors.Join(tar.NewWriter(zip).WriteHeader(&h), zip.Close()))
		require.ErrorContains(t, Restore(path, Item{Archive: b.Bytes(), Digest: "1"}, "k"), want)
	}
	left, _ := filepath.Glob(filepath.Dir(path) + "/*")
	assert.Equal(t, []string{path}, left)
	now, err := Capture(path)
	require.NoError(t, err)
	assert.Equal(t, good.Digest, now.Digest)
}

func TestCaptureRefusesLinksAndLargeFiles(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, errors.Join(os.Symlink("b", dir+"/a"), os.WriteFile(dir+"/b", nil, 0o600), os.Truncate(dir+"/b", maxSize+1)))
	_, err := Capture(dir)
	require.ErrorContains(t, err, "a is neither")
	_, err = Capture(dir + "/a")
	require.ErrorIs(t, err, errTooLarge)
}

func TestOwnerIsMappedByName(t *testing.T) {
	root, err := user.LookupGroupId("0")
	require.NoError(t, err)
	for from, want := range map[Owner]Owner{{"root", root.Name, 7, 8}: {"root", root.Name, 0, 0}, {UID: 7, GID: 8}: {UID: 7, GID: 8}} {
		got, err := from.Lookup()
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}
