package hostfile

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

func created(t *testing.T, path string) (*FS, Target) {
	h := &FS{Receipts: t.TempDir()}
	target, err := h.Plan(t.Context(), path, 0, false)
	require.NoError(t, err)
	require.NoError(t, h.Create(t.Context(), target, "key", 0, []byte("ours")))
	return h, target
}

func TestCommitAndDiscardCanBeRepeated(t *testing.T) {
	h, target := created(t, t.TempDir()+"/"+strings.Repeat("x", unix.NAME_MAX))
	for range 2 {
		require.NoError(t, h.Commit(t.Context(), target, "key"))
		require.NoError(t, h.Discard(t.Context(), target, "other"))
		assert.FileExists(t, target.Path)
		assert.NoFileExists(t, target.Part("key").Path)
	}
	for range 2 {
		require.NoError(t, h.Discard(t.Context(), target, "key"))
		assert.NoFileExists(t, target.Path)
	}
}

func TestForeignFileIsNeitherClaimedNorRemoved(t *testing.T) {
	h, target := created(t, t.TempDir()+"/disk")
	require.NoError(t, os.WriteFile(target.Path, nil, 0o600))
	for range 2 {
		require.Error(t, h.Commit(t.Context(), target, "key"))
		require.NoError(t, h.Discard(t.Context(), target, "key"))
		assert.FileExists(t, target.Path)
	}
}

func TestDirectoryChecks(t *testing.T) {
	dir := t.TempDir()
	h, target := created(t, dir+"/disk")
	_, err := h.Plan(t.Context(), target.Path, 1<<62, false)
	require.ErrorContains(t, err, "not enough free space")
	target.FSType++
	require.ErrorContains(t, h.Commit(t.Context(), target, "key"), "no longer mounted")
	for mode, safe := range map[uint32]bool{0o755: true, 0o1777: true, 0o775: false} {
		require.NoError(t, unix.Chmod(dir, mode))
		assert.Equal(t, safe, h.Protected(t.Context(), dir, dir) == nil, "%o", mode)
	}
}

func TestLinksAreFollowedOnlyWhenPlanning(t *testing.T) {
	dir, h := t.TempDir(), &FS{}
	require.NoError(t, os.MkdirAll(dir+"/a/b", 0o700))
	require.NoError(t, os.WriteFile(dir+"/a/disk", []byte("data"), 0o600))
	require.NoError(t, os.Symlink("a/b", dir+"/link"))
	f, err := h.Stat(t.Context(), dir+"/link/../disk")
	require.NoError(t, err)
	cat := run.Cmd{Name: "cat", Args: []string{f.Ref()}}
	res, err := h.Runner(f).Run(t.Context(), cat)
	require.NoError(t, err)
	assert.Equal(t, "data", string(res.Stdout))

	require.NoError(t, os.Rename(dir+"/a", dir+"/moved"))
	require.NoError(t, os.Symlink("moved", dir+"/a"))
	_, err = h.Runner(f).Run(t.Context(), cat)
	require.ErrorContains(t, err, "not a directory")
}

func TestUntrustedFileConfinesPrograms(t *testing.T) {
	h, target := created(t, t.TempDir()+"/disk")
	_, other := created(t, t.TempDir()+"/other")
	f := target.Part("key")
	f.Untrusted = true
	want := "ours"
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION); errno != 0 {
		t.Log("the kernel lacks Landlock")
		want += "ours"
	}
	res, _ := h.Runner(f).Run(t.Context(), run.Cmd{Name: "cat", Args: []string{f.Ref(), other.Part("key").Path}})
	assert.Equal(t, want, string(res.Stdout))
}

func TestUnresponsiveFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, back, calls := &FS{}, make(chan struct{}), make(chan struct{}, 4)
		hang := func() error { calls <- struct{}{}; <-back; return nil }
		for range 3 {
			assert.Equal(t, api.KindUnknown, api.KindOf(h.do(t.Context(), "read", "/nfs/a", hang)))
		}
		assert.Len(t, calls, 1)
		require.NoError(t, h.do(t.Context(), "read", "/srv/a", func() error { return nil }))
		close(back)
		require.NoError(t, h.do(t.Context(), "read", "/nfs/a", hang))
	})
}
