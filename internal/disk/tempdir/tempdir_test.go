package tempdir

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const parentVariable = "TEMPDIR_TEST_PARENT"

// TestMain serves as the process that is killed, if it is given a parent directory.
func TestMain(m *testing.M) {
	parent := os.Getenv(parentVariable)
	if parent == "" {
		m.Run()
		return
	}
	dir, err := Make(parent, "nbd")
	if err != nil {
		panic(err)
	}
	defer dir.Remove()
	fmt.Println(dir.Path)
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		panic(err)
	}
}

func TestDirectoryIsSweptOnceItsProcessIsKilled(t *testing.T) {
	parent := t.TempDir()
	owner := exec.CommandContext(t.Context(), "/proc/self/exe")
	owner.Env = append(os.Environ(), parentVariable+"="+parent)
	_, err := owner.StdinPipe()
	require.NoError(t, err)
	out, err := owner.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, owner.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	path := strings.TrimSpace(line)
	require.NoError(t, os.WriteFile(filepath.Join(path, "nbd"), nil, 0o600))

	require.NoError(t, Sweep(parent, os.Geteuid()))
	assert.FileExists(t, filepath.Join(path, "nbd"))

	require.NoError(t, owner.Process.Kill())
	require.Error(t, owner.Wait())
	require.NoError(t, Sweep(parent, os.Geteuid()+1))
	assert.DirExists(t, path, "it belongs to another user")

	next, err := Make(parent, "qmp")
	require.NoError(t, err)
	assert.NoDirExists(t, path)
	next.Remove()
	assert.NoDirExists(t, next.Path)
}

func TestSweepLeavesWhatMakeHasNotMade(t *testing.T) {
	parent := t.TempDir()
	unlocked := filepath.Join(parent, "virtlvm-nbd-123")
	data := filepath.Join(unlocked, "data")
	require.NoError(t, os.Mkdir(unlocked, 0o700))
	require.NoError(t, os.WriteFile(data, nil, 0o600))
	require.NoError(t, os.Symlink(unlocked, unlocked+suffix))

	require.NoError(t, Sweep(parent, os.Geteuid()))
	assert.FileExists(t, data)
}

func TestSweepNeverTakesANewDirectory(t *testing.T) {
	parent := t.TempDir()
	var makers sync.WaitGroup
	for range 8 {
		makers.Go(func() {
			for range 100 {
				dir, err := Make(parent, "nbd")
				if !assert.NoError(t, err) {
					return
				}
				assert.NoError(t, os.WriteFile(filepath.Join(dir.Path, "nbd"), nil, 0o600))
				dir.Remove()
			}
		})
	}
	makers.Wait()

	left, err := os.ReadDir(parent)
	require.NoError(t, err)
	assert.Empty(t, left)
}
