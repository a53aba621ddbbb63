package diagnostics

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestMetadataCopies(t *testing.T) {
	long := strings.Repeat("v", 100)
	names := []string{"vg_san", "vg_san_00007-12.vg", "vg+1", "vg_1", long + "1", long + "2"}
	dir := t.TempDir()
	var paths []string
	for _, name := range names {
		paths = append(paths, filepath.Join(dir, name))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600))
	}
	h := Host{Metadata: func(context.Context) ([]string, error) { return paths, errors.New("no archive") }}

	list, err := h.Part(t.Context(), "")
	require.NoError(t, err)
	assert.Contains(t, list.Files, "metadata-vg_san")
	var contents []string
	for _, file := range list.Files {
		if strings.HasPrefix(file, "metadata-") {
			assert.NoError(t, api.CheckHostName(file))
			contents = append(contents, read(t, h, file))
		}
	}
	assert.ElementsMatch(t, append(names, "no archive\n"), contents)
}
