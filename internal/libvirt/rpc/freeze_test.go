package rpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFreezeAndThawCountTheFileSystems(t *testing.T) {
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir, Timeout: time.Nanosecond}) // it does not apply to the agent

	f.set(procFSFreeze, xdr(uint32(1)))
	f.set(procFSThaw, xdr(uint32(1)))
	require.NoError(t, v.Freeze(ctx, uuid))
	require.NoError(t, v.Thaw(ctx, uuid))

	f.set(procFSFreeze, xdr(uint32(0)))
	f.set(procFSThaw, xdr(uint32(0)))
	require.ErrorContains(t, v.Freeze(ctx, uuid), "has found none")
	require.ErrorIs(t, v.Thaw(ctx, uuid), ErrNotFrozen)
}
