package locking

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/version"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestWhere(t *testing.T) {
	suite.Ordinary(t)
	c, a, b, o := three(t, "vm1", "base", "free")
	cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "base", Extra: "<shareable/>"})
	cluster.Define(t, o, "vm2", 2, cluster.Disk{Path: "base", Extra: "<shareable/>"})
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	require.NoError(t, o.Virt.Start(ctx, "vm2"))
	where := func(h *cluster.Host, volume, op, on string) string {
		e, err := h.Locks().Where(ctx, volume, op, on)
		if err != nil {
			return string(api.KindOf(err)) + ": " + err.Error()
		}
		return strings.Join([]string{e.Host, e.Reason, e.Text}, ", ")
	}
	for _, tt := range []struct{ volume, op, on, want string }{
		{"vg_san/vm1", "", "", "kvm-b, holder, kvm-b holds it exclusively"},
		{"vg_san/vm1", "resize", "", "kvm-b, holder, kvm-b holds it exclusively"},
		{"vg_san/vm1", "read", "kvm-c", "kvm-c, explicit, kvm-c was requested"},
		{"vg_san/vm1", "read", "kvm-x", "not_found: host kvm-x is not in the lockspace of vg_san; live hosts: kvm-a, kvm-b, kvm-c"},
		{"vg_san/vm1", "format", "", "bad_request: unknown operation \"format\"; use read, write, resize, snapshot or delete"},
		{"vg_san/base", "read", "", "kvm-c, holder, kvm-c holds it in shared mode"},
		{"vg_san/base", "resize", "", "held: vg_san/base is shared by kvm-b, kvm-c; the resize operation requires exclusive access"},
		{"vg_san/free", "", "", "kvm-a, up, no host holds it; kvm-a is the first live host in vg_san"},
		{"vg_san/none", "", "", "not_found: volume none does not exist in volume group vg_san"},
	} {
		assert.Equal(t, tt.want, where(o, tt.volume, tt.op, tt.on), "%s %s", tt.volume, tt.op)
	}
	assert.Equal(t, "kvm-b, holder, kvm-b holds it in shared mode", where(a, "vg_san/base", "read", ""), "the first of those that share it")

	a.StopDaemon()
	assert.Equal(t, "kvm-a, up, no host holds it; kvm-a is the first live host in vg_san (no response from kvm-a)",
		where(o, "vg_san/free", "", ""))
	id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Host: "kvm-c", Tool: "sanlock", Match: "direct", ExitCode: 1})
	assert.Contains(t, where(o, "vg_san/free", "", ""), "unknown: cannot determine who holds vg_san/free: ")
	require.NoError(t, c.SAN.ClearFaults(id))
	a.StartDaemon()

	// A guest that uses a volume without its lock: its host, before any other.
	require.NoError(t, b.LVM.LoseLockspace("vg_san"))
	b.PowerCut()
	c.Advance(20 * time.Second)
	assert.Contains(t, where(o, "vg_san/vm1", "", ""),
		"held: vg_san/vm1 is held exclusively by kvm-b, a host that is not renewing its leases (sanlock: fail)")
	assert.Contains(t, where(o, "vg_san/vm1", "", "kvm-b"), "locking: kvm-b is not renewing its leases")
	c.Advance(90 * time.Second)
	assert.Equal(t, "kvm-a, up, no host holds it; kvm-a is the first live host in vg_san (no response from kvm-b)",
		where(o, "vg_san/vm1", "", ""))
}

func TestHostList(t *testing.T) {
	suite.Ordinary(t)
	c, a, b, o := three(t, "vm1", "base")
	cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "base", Extra: "<readonly/>"})
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	b.Skew.Set(3 * time.Second)
	a.StopDaemon()
	all, err := o.Locks().HostList(ctx)
	require.NoError(t, err)
	require.Len(t, all, 3)
	for i, want := range []api.Host{
		{Name: "kvm-a", HostID: 1, VGs: []string{"vg_san"}, State: "live", Problem: "cannot reach kvm-a: no answer"},
		{
			Name: "kvm-b", HostID: 2, VGs: []string{"vg_san"}, State: "live", Exclusive: 1, Shared: 1,
			Daemon: &api.HostDaemon{Version: version.Version},
		},
		{Name: "kvm-c", HostID: 3, VGs: []string{"vg_san"}, State: "live", Self: true, Daemon: &api.HostDaemon{Version: version.Version}},
	} {
		got := all[i]
		if want.Name == "kvm-b" {
			require.NotNil(t, got.Daemon)
			assert.InDelta(t, float64(3*time.Second), float64(got.Daemon.Clock), float64(time.Second))
			got.Daemon.Clock, got.Daemon.Latency = 0, 0
		}
		assert.GreaterOrEqual(t, got.Age, 0)
		got.Age = 0
		assert.Equal(t, want, got)
	}
	b.PowerCut()
	c.Advance(20 * time.Second)
	all, err = o.Locks().HostList(ctx)
	require.NoError(t, err)
	assert.Equal(t, "fail", all[1].State)
	assert.Positive(t, all[1].FreeIn)
	assert.Equal(t, 1, all[1].Exclusive, "until sanlock frees it")
	c.Advance(90 * time.Second)
	all, err = o.Locks().HostList(ctx)
	require.NoError(t, err)
	assert.Equal(t, "dead", all[1].State)
	assert.Equal(t, 0, all[1].Exclusive)
	assert.Nil(t, all[1].Daemon, "nobody asks the dead")

	id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Host: "kvm-c", Tool: "sanlock", Match: "direct", ExitCode: 1})
	all, err = o.Locks().HostList(ctx)
	require.NoError(t, err)
	assert.Equal(t, -1, all[0].Exclusive)
	assert.Contains(t, all[0].Problem, "cannot list its volumes: cannot read the leases of vg_san")
	require.NoError(t, c.SAN.ClearFaults(id))
}

// events waits for events of a host that the condition likes.
func events(t *testing.T, h *cluster.Host, want ...string) {
	t.Helper()
	var texts []string
	require.Eventually(t, func() bool {
		texts = nil
		for _, e := range h.Engine().Status(ctx).Events {
			texts = append(texts, e.Kind+" "+e.Subject+": "+e.Text)
		}
		for i, w := range want {
			if i >= len(texts) || !strings.Contains(texts[i], w) {
				return false
			}
		}
		return len(texts) == len(want)
	}, cluster.Patience, 10*time.Millisecond, "want (newest first):\n%s\nevents:\n%s", strings.Join(want, "\n"), &lazy{&texts})
}

type lazy struct{ texts *[]string }

func (l *lazy) String() string { return strings.Join(*l.texts, "\n") }

// What somebody does by hand is noticed; what we do ourselves is not.
func TestHandmadeChanges(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	look := func() { h.Engine().DevicesChanged(ctx) }
	cluster.AddVolumes(t, h.Cluster, "x", "y", "z")
	for range 3 { // ours alone, looked at in the midst of it and afterwards
		require.NoError(t, h.Virt.Start(ctx, "vm1"))
		look()
		require.NoError(t, h.Virt.Destroy(ctx, "vm1"))
		look()
	}
	look()
	events(t, h)
	_, err := h.Run("lvchange", "-asy", "vg_san/x")
	require.NoError(t, err)
	look()
	look()
	events(t, h, "activated vg_san/x: activated on this host outside virtlvm: vg_san/x (lock sh)")
	_, err = h.Run("lvchange", "-an", "vg_san/x")
	require.NoError(t, err)
	look()
	events(t, h, "deactivated vg_san/x: deactivated on this host outside virtlvm: vg_san/x", "activated")
	_, err = h.Run("lvchange", "-aey", "vg_san/x", "vg_san/y", "vg_san/z")
	require.NoError(t, err)
	look()
	events(t, h, "activated vg_san: activated on this host outside virtlvm: vg_san/x (lock ex), vg_san/y (lock ex), vg_san/z (lock ex)",
		"deactivated", "activated")

	// Its mode: the periodic look finds it.
	_, err = h.Run("lvchange", "-asy", "vg_san/y")
	require.NoError(t, err)
	look()
	h.Cluster.Advance(2 * time.Minute)
	h.Engine().Kick()
	events(t, h, "mode vg_san/y: the lock of vg_san/y on this host was changed from ex to sh outside virtlvm", "activated",
		"deactivated", "activated")
	for _, lv := range []string{"x", "y", "z"} {
		assert.NotEqual(t, "un", h.Mode(lv), "not touched")
	}
}

// A running guest's volume is named with its guest.
func TestHandmadeUnderAGuest(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	h.Engine().DevicesChanged(ctx)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	cluster.AwaitSettled(t, h)
	h.Engine().DevicesChanged(ctx)
	require.NoError(t, h.LVM.CloseVolume("vg_san", "vm1", 0))
	_, err := h.Run("lvchange", "-an", "vg_san/vm1")
	require.NoError(t, err)
	h.Engine().DevicesChanged(ctx)
	events(t, h, "deactivated vg_san/vm1: deactivated on this host outside virtlvm: vg_san/vm1 (needed by guest vm1)")
	require.Eventually(t, func() bool { return h.Mode("vm1") == "ex" }, cluster.Patience, 10*time.Millisecond, "and it is taken again")
	h.Engine().DevicesChanged(ctx)
	assert.Len(t, h.Engine().Status(ctx).Events, 1)
}

// A pass can come before the uevent.
func TestHandmadeIsReportedIfItsRepairComesFirst(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	cluster.AwaitSettled(t, h)
	h.Engine().Detect(ctx, true)
	require.NoError(t, h.LVM.CloseVolume("vg_san", "vm1", 0))
	_, err := h.Run("lvchange", "-an", "vg_san/vm1")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		h.Node().Engine.Tracker.Sync(ctx, "")
		h.Node().Engine.Reconciler.ReconcileVG(ctx, "vg_san")
		return h.Mode("vm1") == "ex"
	}, cluster.Patience, 10*time.Millisecond)
	h.Engine().DevicesChanged(ctx)
	events(t, h, "deactivated vg_san/vm1: deactivated on this host outside virtlvm: vg_san/vm1 (needed by guest vm1)")
	assert.Len(t, h.Engine().Status(ctx).Events, 1)
}

// What a command makes is ours from the moment in which it is there, before its uuid is known.
func TestMadeIsNotHandmade(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.NewWith(t, cluster.Options{Hosts: []string{"kvm-a"}})
	h := c.Hosts["kvm-a"]
	looked := 0
	c.At.Set(func(ctx context.Context, d *cluster.Daemon, p cluster.Point) {
		if p.After && strings.Contains(p.What, "lvcreate ") {
			d.Engine.DevicesChanged(ctx)
			looked++
		}
	})
	h.StartDaemon()
	v, err := h.Engine().Create(ctx, activation.Owner{Key: "kvm-a-1"}, "vg_san/new", 4<<20)
	require.NoError(t, err)
	require.Equal(t, "ex", h.Mode(v.LV))
	require.Positive(t, looked)
	h.Engine().DevicesChanged(ctx)
	events(t, h)
	_, err = h.Run("lvchange", "-an", "vg_san/new")
	require.NoError(t, err)
	h.Engine().DevicesChanged(ctx)
	events(t, h, "deactivated vg_san/new: deactivated on this host outside virtlvm: vg_san/new")
}
