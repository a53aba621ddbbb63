package volume

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// agent freezes, and answers the thaws in turn.
type agent struct {
	deps.Virt
	thaws *[]error
}

func (agent) Freeze(context.Context, string) error { return nil }

func (a agent) Thaw(context.Context, string) error {
	if len(*a.thaws) == 0 {
		return rpc.ErrNotFrozen
	}
	next := (*a.thaws)[0]
	*a.thaws = (*a.thaws)[1:]
	return next
}

func TestSnapshotIsQuiescedOnlyIfItsThawConfirmsThat(t *testing.T) {
	suite.Ordinary(t)
	for _, tt := range []struct {
		thaws []error
		want  string
	}{
		{[]error{nil}, "with its file systems frozen"},
		{nil, "so it is crash-consistent"},
		{[]error{errors.New("fsfreeze is limited up to 10 seconds")}, "so it is crash-consistent"},
	} {
		r := rig.New(t)
		r.Adapt = func(_ *cluster.Host, d *deps.Deps) { d.Virt = agent{d.Virt, &tt.thaws} }
		withAgent(r)
		startGuest(r)
		outcome := r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		assert.Contains(t, outcome, tt.want)
		assert.NotContains(t, outcome, "domfsthaw")
	}
}
