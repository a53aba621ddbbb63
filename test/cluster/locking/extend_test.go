package locking

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/growth"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// extensionRig runs vm1 on host A, on a thin volume.
type extensionRig struct {
	*rig.Rig
	v model.Volume
}

func newExtensionRig(t *testing.T) extensionRig {
	r := rig.New(t)
	require.NoError(t, os.WriteFile(r.Data("vg_san/vm1"), san.Qcow2Image(rig.Size, "", ""), 0o600))
	_, err := r.A.Run("lvchange", "--addtag", model.TagThin, "--addtag", model.TagCommand+"key", "vg_san/vm1")
	require.NoError(t, err)
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
	r.StartVM1()
	v, err := r.A.Engine().Lookup(ctx, "vg_san/vm1")
	require.NoError(t, err)
	return extensionRig{r, v}
}

func (r extensionRig) extend(size int64) error {
	_, err := r.A.Engine().Engine.Extender.Extend(ctx, r.v, size)
	return err
}

func (r extensionRig) sizeOn(h *cluster.Host) int64 {
	size, err := h.Engine().Engine.Extender.Size(r.v)
	require.NoError(r.T, err)
	return size
}

func (r extensionRig) migrateWith(at fakevirt.Step, do func() error) error {
	return fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		if s == at {
			return do()
		}
		return nil
	}})
}

func TestExtensionBypassesTheQueueAndTakesTheLastExtents(t *testing.T) {
	suite.Ordinary(t)
	r := newExtensionRig(t)
	unlock, err := r.A.Engine().Engine.Queues.Lock(ctx, "vg_san")
	require.NoError(t, err)
	defer unlock()
	require.NoError(t, r.extend(1<<50))
	assert.Equal(t, r.v.Size+r.v.VGFree, r.sizeOn(r.A))
	require.ErrorContains(t, r.extend(1<<50), "vg_san is full")
	_, err = r.B.Engine().Engine.Extender.Extend(ctx, r.v, 1<<50)
	assert.ErrorContains(t, err, "not held")
}

func TestExtensionSurvivesCrashes(t *testing.T) {
	suite.Ordinary(t)
	for _, after := range []bool{false, true} {
		r := newExtensionRig(t)
		r.MakeMortal()
		r.Kill.Arm(1, "", after)
		_ = r.extend(2 * r.v.Size) // nobody receives the result
		require.Contains(t, r.Kill.Hit, "lvextend")
		(&rig.Work{Rig: r.Rig, Host: r.A}).Die()
		require.NoError(t, r.extend(2*r.v.Size))
		assert.Equal(t, 2*r.v.Size, r.sizeOn(r.A))
		assert.Equal(t, "ex", r.A.Mode("vm1"))
		assert.Empty(t, r.A.Engine().Status(ctx).Problems)
	}
}

func TestExtensionDuringAMigration(t *testing.T) {
	suite.Ordinary(t)
	for _, step := range []fakevirt.Step{fakevirt.StepBegun, fakevirt.StepMigrateHook, fakevirt.StepPerforming} {
		t.Run(string(step), func(t *testing.T) {
			r := newExtensionRig(t)
			require.NoError(t, r.migrateWith(step, func() error {
				err := r.extend(2 * r.v.Size)
				assert.Equal(t, 2*r.v.Size, r.sizeOn(r.A))
				return err
			}))
			assert.Equal(t, 2*r.v.Size, r.sizeOn(r.B))
		})
	}
}

func TestExtensionWhenTheDestinationFails(t *testing.T) {
	suite.Ordinary(t)
	r := newExtensionRig(t)
	require.Error(t, r.migrateWith(fakevirt.StepPerforming, func() error {
		_, err := r.B.Engine().Engine.Extender.Extend(ctx, r.v, 3*r.v.Size) // a request whose answer was lost
		require.NoError(t, err)
		r.B.StopDaemon()
		defer r.B.StartDaemon()
		require.ErrorIs(t, r.extend(2*r.v.Size), growth.ErrDestination)
		assert.Equal(t, r.v.Size, r.sizeOn(r.A))
		return errors.New("aborted")
	}))
	r.A.Engine().Engine.Tracker.Sync(ctx, cluster.UUID(1))
	require.NoError(t, r.extend(2*r.v.Size))
	assert.Equal(t, 3*r.v.Size, r.sizeOn(r.A))
}

func TestExtensionRequestsOfPeers(t *testing.T) {
	suite.Ordinary(t)
	r := newExtensionRig(t)
	ask := func(h *cluster.Host, q api.ExtendRequest) (api.ExtendAnswer, error) {
		q.UUID, q.VGUUID, q.Volume, q.Size = cluster.UUID(1), r.v.ID.VG, r.v.Name(), 2*r.v.Size
		return h.Engine().Engine.Extender.ExtendIncoming(ctx, "kvm-c", q)
	}
	for _, h := range r.Cluster.Hosts {
		_, err := ask(h, api.ExtendRequest{LVUUID: r.v.ID.LV})
		assert.Equal(t, api.KindBusy, api.KindOf(err), "without a migration")
	}
	_, err := ask(r.A, api.ExtendRequest{Command: "other"})
	assert.Equal(t, api.KindForbidden, api.KindOf(err))
	for q, want := range map[api.ExtendRequest]api.ExtendAnswer{{LVUUID: "replaced"}: {Unused: true}, {Command: "key"}: {Size: 2 * r.v.Size}} {
		answer, err := ask(r.A, q)
		require.NoError(t, err)
		assert.Equal(t, want, answer)
	}
}
