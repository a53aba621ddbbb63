package locking

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// steps of one side, as words.
func steps(s api.HandoffSide) string {
	var words []string
	for _, st := range s.Steps {
		words = append(words, st.Step)
	}
	return strings.Join(words, ", ")
}

// told waits until both sides of the newest migration of vm1, as told by h, have come to
// their end, and returns them.
func told(t *testing.T, c *cluster.Cluster, h *cluster.Host) api.Migration {
	t.Helper()
	var m api.Migration
	require.Eventually(t, func() bool {
		for _, host := range c.Hosts {
			if host.Daemon() != nil {
				host.Engine().Kick()
			}
		}
		answer, err := h.Engine().Handoff(ctx, "vm1")
		require.NoError(t, err)
		m = answer.Migrations[0]
		last := func(s api.HandoffSide) bool {
			return s.Problem != "" || len(s.Steps) > 0 && model.Step(s.Steps[len(s.Steps)-1].Step).Last()
		}
		return last(m.Source) && last(m.Destination)
	}, time.Minute, 20*time.Millisecond, "%+v", &m)
	return m
}

func TestHandoffIsToldStepByStep(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	_, err := a.Engine().Handoff(ctx, "vm1")
	require.Error(t, err)
	assert.Equal(t, api.KindNotFound, api.KindOf(err))
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		if s != fakevirt.StepPerforming {
			return nil
		}
		require.Eventually(t, func() bool {
			a.Engine().Kick()
			b.Engine().Kick()
			answer, err := a.Engine().Handoff(ctx, "vm1")
			require.NoError(t, err)
			m := answer.Migrations[0]
			return steps(m.Source) == "asked, lent, confirmed, moving" && steps(m.Destination) == "asked, taken, confirmed, moving" &&
				m.Source.State == api.HandoffUnderWay && m.Destination.State == api.HandoffUnderWay
		}, time.Minute, 20*time.Millisecond)
		return nil
	}}))
	cluster.AwaitMode(t, b, "ex")
	for _, h := range []*cluster.Host{a, b} {
		m := told(t, c, h)
		assert.Equal(t, "asked, lent, confirmed, moving, gone, released", steps(m.Source))
		assert.Equal(t, "asked, taken, confirmed, moving, switched, exclusive", steps(m.Destination))
		assert.Equal(t, "kvm-a", m.Source.Host)
		assert.Equal(t, "kvm-b", m.Destination.Host)
		assert.Equal(t, "released", m.Source.State)
		assert.Equal(t, "exclusive", m.Destination.State)
		assert.Equal(t, "vg_san/vm1", m.Source.Steps[1].Detail)
		for i, st := range m.Source.Steps[1:] {
			assert.False(t, st.At.Before(m.Source.Steps[i].At), "%v", m.Source.Steps)
		}
	}

	// It survives both daemons.
	before := told(t, c, a)
	for _, h := range []*cluster.Host{a, b} {
		h.StopDaemon()
		h.StartDaemon()
	}
	after := told(t, c, a)
	after.Destination.Ahead = before.Destination.Ahead // it is measured with each request, so it depends on the load
	assert.Equal(t, before, after)

	// The way back is the current one; what went before is told until that has ended.
	require.NoError(t, fakevirt.Migrate(ctx, b.Virt, a.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		if s == fakevirt.StepPerforming {
			answer, err := a.Engine().Handoff(ctx, cluster.UUID(1))
			require.NoError(t, err)
			require.Len(t, answer.Migrations, 2)
			assert.Equal(t, "kvm-b", answer.Migrations[0].Source.Host)
			assert.Equal(t, before.Attempt, answer.Migrations[1].Attempt)
		}
		return nil
	}}))
	m := told(t, c, b)
	assert.Equal(t, "released", m.Source.State)
	assert.Equal(t, "kvm-a", m.Destination.Host)
	answer, err := b.Engine().Handoff(ctx, "vm1")
	require.NoError(t, err)
	assert.Len(t, answer.Migrations, 1)
}

func TestHandoffThatFailsIsTold(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		at                  fakevirt.Step
		source, destination string
	}{
		"aborted": {
			fakevirt.StepPerforming, "asked, lent, confirmed, moving, taken back, exclusive", "asked, taken, confirmed, moving, failed, released",
		},
		"QEMU did not start": {
			fakevirt.StepStartHook, "asked, lent, confirmed, taken back, exclusive", "asked, taken, confirmed, failed, released",
		},
		"given up at once": {fakevirt.StepMigrateHook, "asked, lent, taken back, exclusive", "asked, taken, failed, released"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, a, b := two(t)
			require.Error(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
				if s != tt.at {
					return nil
				}
				if s == fakevirt.StepPerforming {
					require.Eventually(t, func() bool {
						a.Engine().Kick()
						b.Engine().Kick()
						answer, err := a.Engine().Handoff(ctx, "vm1")
						return err == nil && strings.HasSuffix(steps(answer.Migrations[0].Source), "moving") &&
							strings.HasSuffix(steps(answer.Migrations[0].Destination), "moving")
					}, time.Minute, 20*time.Millisecond)
				}
				return fakevirt.ErrAborted
			}}))
			m := told(t, c, b)
			assert.Equal(t, tt.source, steps(m.Source))
			assert.Equal(t, tt.destination, steps(m.Destination))
		})
	}
}

func TestHandoffThatIsRefusedIsTold(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	require.Error(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{CopyStorageAll: true}))
	m := told(t, c, b)
	assert.Equal(t, "asked, refused", steps(m.Source))
	assert.Equal(t, "asked, refused", steps(m.Destination))
	assert.Contains(t, m.Destination.Steps[1].Detail, "would copy its volumes onto themselves")

	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Offline: true, Persistent: true}))
	m = told(t, c, a)
	assert.Equal(t, "asked, nothing lent", steps(m.Source))
	assert.Equal(t, "asked, nothing lent", steps(m.Destination))
}

func TestHandoffThatIsDeniedIsTold(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	c.Tamper.Set(func(path string, answer any) (any, error) {
		if path == api.CallGrant.Path {
			return api.GrantAnswer{Reason: "libvirt is not migrating it"}, nil
		}
		return answer, nil
	})
	require.Error(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
	m := told(t, c, b)
	assert.Equal(t, "asked, taken, denied", steps(m.Destination))
	assert.Equal(t, "libvirt is not migrating it", m.Destination.Steps[2].Detail)
	cluster.AwaitMode(t, a, "ex")
	cluster.AwaitMode(t, b, "un")
}

// The destination's daemon dies before it has taken anything, and is not there again in time.
func TestHandoffThatIsInterruptedIsTold(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	c.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
		if d.Host == b && p == (cluster.Point{Kind: "change", What: "lvchange -asy vg_san/vm1"}) {
			d.Kill()
		}
	})
	require.Error(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
	b.StartDaemon()
	assert.Equal(t, "asked, interrupted", steps(told(t, c, b).Destination))
	cluster.AwaitMode(t, a, "ex")
}

// The other host cannot be asked: what this one knows is told all the same.
func TestHandoffToldWithoutTheOtherHost(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
	told(t, c, a)
	b.StopDaemon()
	m := told(t, c, a)
	assert.Equal(t, "released", m.Source.State)
	assert.Equal(t, api.HandoffUnknown, m.Destination.State)
	assert.Contains(t, m.Destination.Problem, "cannot reach kvm-b: no answer")
	b.StartDaemon()
	assert.Equal(t, "exclusive", told(t, c, a).Destination.State)
}

// The daemon dies between the question and the answer, and at each later step: the story goes on.
func TestHandoffIsToldAcrossRestarts(t *testing.T) {
	suite.Ordinary(t)
	for _, step := range fakevirt.Steps() {
		t.Run(string(step), func(t *testing.T) {
			t.Parallel()
			c, a, b := two(t)
			err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
				if s == step {
					for _, h := range []*cluster.Host{a, b} {
						h.StopDaemon()
						h.StartDaemon()
					}
				}
				return nil
			}})
			require.NoError(t, err)
			m := told(t, c, a)
			assert.Equal(t, "released", m.Source.State)
			assert.Equal(t, "exclusive", m.Destination.State)
		})
	}
}

// Nobody is told another's migrations by asking under its own name.
func TestHandoffIsToldToItsOwnPeer(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
	told(t, c, a)
	answer, err := a.Engine().HandoffSides(ctx, "kvm-b", api.HandoffQuery{UUID: cluster.UUID(1)})
	require.NoError(t, err)
	assert.Len(t, answer.Sides, 1)
	answer, err = a.Engine().HandoffSides(ctx, "kvm-c", api.HandoffQuery{UUID: cluster.UUID(1)})
	require.NoError(t, err)
	assert.Empty(t, answer.Sides)
}

// The calls that hand over locks are in the journal of both hosts. The gate's announcements need no journal on the source.
func TestCallsBetweenHostsAreJournalled(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := two(t)
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
	cluster.AwaitMode(t, a, "un")
	cluster.AwaitMode(t, b, "ex")
	assert.Contains(t, journalled(t, a, "peer request"), "lend "+cluster.UUID(1)+" COMPLETED, grant "+cluster.UUID(1)+" COMPLETED")
	assert.Equal(t, "kvm-a lend COMPLETED, kvm-a grant COMPLETED, kvm-a handoff-promise COMPLETED", journalled(t, b, "peer call"))
	require.Eventually(t, func() bool {
		return strings.Contains(journalled(t, b, "peer request"), "notice "+cluster.UUID(1)+" COMPLETED")
	}, cluster.Patience, 10*time.Millisecond)
}

// journalled are the rows of a kind, oldest first.
func journalled(t *testing.T, h *cluster.Host, kind string) string {
	t.Helper()
	all, err := h.Store().Commands(ctx, api.CommandFilter{Limit: 1000})
	require.NoError(t, err)
	var words []string
	for _, a := range slices.Backward(all) {
		if a.Kind == kind {
			words = append(words, strings.Join(a.Argv, " ")+" "+a.State)
		}
	}
	return strings.Join(words, ", ")
}
