package atomicfile

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestConcurrentWriters(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "note")
	var writers sync.WaitGroup
	for i := range byte(16) {
		writers.Go(func() {
			assert.NoError(t, Write(path, bytes.Repeat([]byte{i}, 1<<16), 0o666))
			content, err := os.ReadFile(path)
			if assert.NoError(t, err) && assert.Len(t, content, 1<<16) {
				assert.Equal(t, len(content), bytes.Count(content, content[:1]))
			}
		})
	}
	writers.Wait()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 1)
	info, err := entries[0].Info()
	require.NoError(t, err)
	assert.EqualValues(t, 0o666, info.Mode())
}

func TestFailureLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(dir+"/taken", 0o700))
	require.Error(t, Write(dir+"/taken", nil, 0o600))
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Len(t, entries, 1)
}
