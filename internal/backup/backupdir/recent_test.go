package backupdir

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRecentKeepsTheLatestDirectories(t *testing.T) {
	r := Recent(t.TempDir() + "/recent")
	for _, dir := range "abcdefghijkkd" {
		require.NoError(t, r.Add(string(dir)))
	}
	dirs, err := r.List()
	require.NoError(t, err)
	assert.Equal(t, "dkjihgfecb", strings.Join(dirs, ""))

	for text, advice := range map[string]string{"": "remove it", "{": "remove it", `{"version":2}`: "upgrade virtlvm"} {
		require.NoError(t, os.WriteFile(string(r), []byte(text), 0o600))
		require.ErrorContains(t, r.Add("a"), advice)
	}
}
