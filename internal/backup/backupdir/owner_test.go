package backupdir_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/hostfile"
)

func TestOwnerTellsAFailedListingFromAnEmptyOne(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "empty"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))

	for name, isInaccessible := range map[string]bool{"missing": false, "empty": false, "file": true} {
		owner, err := backupdir.Repo{FS: &hostfile.FS{}, Path: filepath.Join(dir, name)}.Owner(t.Context())
		require.NoError(t, err, name)
		assert.Equal(t, isInaccessible, owner.Inaccessible(), name)
	}
}
