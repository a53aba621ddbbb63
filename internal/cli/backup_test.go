package cli

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestBackupCreateTellsADirectoryFromAGuest(t *testing.T) {
	f := newFakeCluster(t)
	dir := t.TempDir()
	t.Chdir(dir)
	require.NoError(t, os.Mkdir("web", 0o700))
	require.NoError(t, os.Mkdir("backups", 0o700))

	for words, want := range map[string]string{
		"vm1":          `{"guest":"vm1"}`,
		"vm1 /srv":     `{"guest":"vm1","dir":"/srv"}`,
		"vm1 ./web":    `{"guest":"vm1","dir":"` + dir + `/web"}`,
		"vm1 backups":  `{"guest":"vm1","dir":"` + dir + `/backups"}`,
		"vm1 web":      `{"guest":"web"}`,
		"--all /srv":   `{"guest":"web","dir":"/srv"}`,
		"--tag=old":    `{"guest":"web"}`,
		"vm1 --dir /a": `{"guest":"vm1","dir":"/a"}`,
	} {
		succeed(t, "backup create --detach --parallel 1 "+words)
		assert.Contains(t, f.lastRequest(), want, words)
	}
	for _, command := range []string{"backup create vm1 --to-dir=", "backup prune vm1 --keep-last 1 --dir=", "backup delete vm1 b1 --dir="} {
		code, out := execute(command)
		assert.Equal(t, api.ExitUsage, code, out)
	}
}
