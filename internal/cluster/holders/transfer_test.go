package holders

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
)

// These transfers are refused before any holder receives a release request.
func TestTransferRefusedFirst(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*world)
		kind   api.Kind
		says   string
	}{
		"changing hands":            {func(w *world) { w.held(0, 3, sh) }, api.KindHeld, "vg/lv0 is being converted to exclusive mode by one of kvm-b, kvm-c; try again"},
		"the lease cannot be read":  {func(w *world) { w.leaseOK = false }, api.KindLocking, "vg/lv0 was not transferred: cannot determine who holds it"},
		"the target is silent":      {func(w *world) { delete(w.replies, "kvm-c") }, api.KindUnreachable, "vg/lv0 was not transferred: kvm-c cannot be reached"},
		"the target is another one": {func(w *world) { w.replies["kvm-c"] = w.replies["kvm-d"] }, api.KindLocking, "the host that responds as kvm-c has host_id 4 in the lockspace of vg, but kvm-c is host_id 3"},
		"the target has no lockspace": {
			func(w *world) { w.replies["kvm-c"] = api.LocksAnswer{HostID: 3} }, api.KindLocking,
			"the lockspace of vg is not started on kvm-c; run 'ssh kvm-c vgchange --lockstart vg'",
		},
		"the target fails":           {func(w *world) { w.state(3, model.HostFail) }, api.KindLocking, "kvm-c is not renewing its leases in the lockspace of vg (sanlock: fail)"},
		"the target is dead":         {func(w *world) { w.state(3, model.HostDead) }, api.KindLocking, "kvm-c is not active in the lockspace of vg"},
		"the target has just joined": {func(w *world) { w.state(3, model.HostUnknown) }, api.KindLocking, "has not yet determined whether kvm-c is alive"},
		"the holder has no name": {
			func(w *world) { w.holders["lv0"][0].Host = "" }, api.KindUnknown,
			"vg/lv0 is held by host_id 2, which has no name and cannot be contacted; set our_host_name in /etc/sanlock/sanlock.conf on that host",
		},
		"the holder is silent": {
			func(w *world) { w.holders["lv0"][0].State, w.holders["lv0"][0].FreeIn = model.HostFail, 58 }, api.KindHeld,
			"sanlock frees it in about 58s",
		},
		"no lock of its own": {func(w *world) { w.vols[0].LockLV = "lv1" }, api.KindUnsupported, "has no lock of its own"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(2, 4)
			w.held(0, 2, ex)
			tt.change(w)
			r, err := w.locks(t).Transfer(t.Context(), api.TransferRequest{Volumes: []string{"vg/lv0"}, To: "kvm-c"}, "test")
			require.NoError(t, err)
			require.NotNil(t, r.Volumes[0].Error)
			assert.Equal(t, tt.kind, r.Volumes[0].Error.Kind, r.Volumes[0].Error.Message)
			assert.Contains(t, r.Volumes[0].Error.Message, tt.says)
			assert.Zero(t, w.asked["kvm-b"])
			assert.Empty(t, w.hints)
		})
	}
}

func (w *world) state(id int, s model.HostState) {
	w.hosts[id] = lease.Host{ID: id, Name: w.hosts[id].Name, Gen: 1, State: s}
}

// Waiting stops at the caller's deadline.
func TestTransferWaitEnds(t *testing.T) { synctest.Test(t, transferWaitEnds) }

func transferWaitEnds(t *testing.T) {
	w := newWorld(1, 3)
	w.held(0, 2, ex)
	w.holders["lv0"][0].State = model.HostFail
	l := w.locks(t)
	l.After = time.After
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	r, err := l.Transfer(ctx, api.TransferRequest{Volumes: []string{"vg/lv0"}, To: "kvm-c", Wait: true}, "test")
	require.NoError(t, err)
	require.NotNil(t, r.Volumes[0].Error)
	assert.Contains(t, r.Volumes[0].Error.Message, "stopped waiting for the lock")
}
