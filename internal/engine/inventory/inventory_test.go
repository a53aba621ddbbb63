package inventory

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/locking"
)

func newObserver(h *enginetest.Host) *Observer {
	return NewObserver(ObserverDeps{
		Env: h.Env, Health: health.NewBoard(h.Env), LVM: h, Leases: h,
		Queues: executor.NewQueues(executor.QueuesDeps{Env: h.Env}), ClaimBackend: &locking.ClaimBackend{Env: h.Env},
	})
}

func TestUnshareable(t *testing.T) {
	for seg, want := range map[string]string{
		"linear": "", "striped": "", "raid1": "of type raid1", "raid10": "of type raid10", "mirror": "of type mirror", "thin": "of type thin",
		"thin-pool": "of type thin-pool", "cache": "of type cache", "cache-pool": "of type cache-pool", "writecache": "of type writecache",
		"vdo": "of type vdo", "vdo-pool": "of type vdo-pool", "integrity": "of type integrity", "of the next release": "of type of the next release",
	} {
		v := model.Volume{VG: "vg", LV: "lv", SegType: seg}
		inv := &Listing{ByName: map[string]model.Volume{"lv": v}}
		assert.Equal(t, want, inv.Unshareable(v), seg)
	}
	origin, snap := model.Volume{VG: "vg", LV: "lv", SegType: "linear"}, model.Volume{VG: "vg", LV: "snap", SegType: "linear", Origin: "lv"}
	inv := newListing(Listing{}, []model.Volume{origin, snap})
	assert.Equal(t, "the origin of snapshot vg/snap", inv.Unshareable(origin))
	assert.Equal(t, "a snapshot", inv.Unshareable(snap))
}

func TestObservationExpiresWhenVGIsLocked(t *testing.T) {
	ob := newObserver(enginetest.NewHost())
	require.NoError(t, ob.Queues.Check("vg"))
	seen, err := ob.Observe(t.Context())
	require.NoError(t, err)
	for _, current := range []bool{true, false} {
		unlock, err := ob.Queues.Lock(t.Context(), "vg")
		require.NoError(t, err)
		assert.Equal(t, current, ob.IsCurrent("vg", &seen))
		unlock()
	}
}

func TestResolveName(t *testing.T) {
	h := enginetest.NewHost("pool", "thin")
	h.Volumes[1].Pool, h.Volumes[1].LeaseOffset = "pool", -1
	ct := NewCatalog(CatalogDeps{
		Env: h.Env, LVM: h, Queues: newObserver(h).Queues, Scope: locking.NewScope(locking.ScopeDeps{Env: h.Env}),
		Contention: &locking.Contention{Health: health.NewBoard(h.Env)},
	})
	thin, err := ct.ResolveName(t.Context(), "/dev/vg/thin")
	require.NoError(t, err)
	assert.Equal(t, h.Volumes[:1], ct.CachedLocks("vg", []model.Volume{thin}), "the pool owns the lock")
	_, err = ct.ResolveName(t.Context(), "vg/absent")
	assert.True(t, IsGone(err))
	_, err = ct.ResolveName(t.Context(), "invisible/a")
	assert.Equal(t, api.KindNotFound, api.KindOf(err))
	assert.False(t, IsGone(err))
}

func TestMergeNeeds(t *testing.T) {
	image := func(role model.Role) Image {
		return Image{Managed: true, Need: model.Need{Volume: enginetest.Volume("a"), Role: role}}
	}
	needs, err := MergeNeeds([]Image{image(model.RoleBacking), image(model.RoleBacking), image(model.RoleMirror), {}})
	require.NoError(t, err)
	assert.Equal(t, []model.Need{image(model.RoleMirror).Need}, needs)
	_, err = MergeNeeds([]Image{image(model.RoleBacking), image(model.RoleWritable)})
	assert.Equal(t, api.KindBadRequest, api.KindOf(err))
}
