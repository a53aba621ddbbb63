package alarms

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/rclone"
)

func TestRefreshedTokenOutlastsARestart(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, rclone.ConfigName)
	restartWith := func(token string) string {
		s := store{path: filepath.Join(dir, "alarms.json"), now: time.Now}
		require.NoError(t, s.update(func(st *state) error {
			st.Secrets.put(rclone.ConfigName, new("[far]\ntype = box\ntoken = "+token+"\n"), "a", time.Now())
			return nil
		}))
		config, err := rclone.ReadConfig(file)
		require.NoError(t, err)
		return config["far"]["token"]
	}
	assert.Equal(t, "first", restartWith("first"))
	require.NoError(t, os.WriteFile(file, []byte("[far]\ntype = box\ntoken = refreshed\n"), 0o600))
	assert.Equal(t, "refreshed", restartWith("first"))
	assert.Equal(t, "new", restartWith("new"))
}
