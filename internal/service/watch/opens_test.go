package watch

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOpens(t *testing.T) {
	dir, calls := t.TempDir(), 0
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.ErrorIs(t, Opens(ctx, dir+"/absent", nil), os.ErrNotExist)
	require.NoError(t, Opens(ctx, dir, func() {
		if calls++; calls == 1 {
			require.NoError(t, os.WriteFile(dir+"/lvm.conf", nil, 0o600))
		} else {
			cancel()
		}
	}))
	assert.Equal(t, 2, calls)
}
