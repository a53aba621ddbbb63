package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/lifecycle"
)

type (
	someRegistry struct{ Registry }
	someMemory   struct{ Memory }
	someBitmaps  struct{ Bitmaps }
	someWitness  struct{ lifecycle.Witness }
)

func TestConnectRefusesAMissingCollaborator(t *testing.T) {
	connect := func(change func(*Collaborators)) error {
		c := Collaborators{
			Registry: &someRegistry{},
			Memory:   &someMemory{},
			Bitmaps:  &someBitmaps{},
			Witness:  &someWitness{},
			Ending:   func(string, api.HookCall) (corrected, failure string) { return "", "" },
		}
		change(&c)
		return New(Deps{Now: time.Now}).Connect(c)
	}
	require.NoError(t, connect(func(*Collaborators) {}))
	require.ErrorContains(t, connect(func(c *Collaborators) { c.Registry = nil }), "Registry is missing")
	require.ErrorContains(t, connect(func(c *Collaborators) { c.Memory = (*someMemory)(nil) }), "Memory is missing")
	require.ErrorContains(t, connect(func(c *Collaborators) { c.Ending = nil }), "Ending is missing")
}
