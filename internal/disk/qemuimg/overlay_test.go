package qemuimg

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run"
	"virtlvm/internal/disk/storage"
)

// lastArgs is a runner that only keeps the arguments.
type lastArgs string

func (a *lastArgs) Run(_ context.Context, cmd run.Cmd) (run.Result, error) {
	*a = lastArgs(strings.Join(cmd.Args, " "))
	return run.Result{}, nil
}

func TestOverlaysHaveSubclustersOnlyWhereQEMUCanPull(t *testing.T) {
	for name, c := range map[string]struct {
		version         uint64
		unread, refusal error
	}{
		"Debian 12": {version: 7_002_022, refusal: ErrPullCrashes},
		"fixed":     {version: 8_002_000},
		"unknown":   {unread: assert.AnError, refusal: assert.AnError},
	} {
		var args lastArgs
		q := Tool{Runner: &args, QEMUVersion: func(context.Context) (uint64, error) { return c.version, c.unread }}
		spec := ImageSpec{Size: 1 << 30}.Over("/dev/vg/base", storage.Qcow2)
		require.NoError(t, q.Create(t.Context(), "/dev/vg/top", spec))
		assert.Equal(t, c.refusal == nil, strings.Contains(string(args), storage.OptionSubclusters), name)
		assert.ErrorIs(t, q.CheckPull(t.Context(), spec.Options), c.refusal, name)
		assert.NoError(t, q.CheckPull(t.Context(), nil), name)
	}
}
