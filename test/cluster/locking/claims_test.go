package locking

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// claiming makes hosts that claim the volumes of vg_plain, which has no lvmlockd, and vm1
// defined on each, which writes vg_plain/vm1.
func claiming(t *testing.T, names ...string) (*cluster.Cluster, []*cluster.Host) {
	t.Helper()
	c := cluster.New(t, names...)
	_, err := c.SAN.AddLV("vg_plain", san.LVSpec{Name: "vm1"})
	require.NoError(t, err)
	c.Members("vg_plain")
	var hosts []*cluster.Host
	for _, name := range names {
		h := c.Hosts[name]
		cluster.Define(t, h, "vm1", 1, cluster.Disk{Path: "/dev/vg_plain/vm1"})
		hosts = append(hosts, h)
	}
	return c, hosts
}

func active(hosts []*cluster.Host) (names []string) {
	for _, h := range hosts {
		if h.LVM.Active("vg_plain", "vm1") {
			names = append(names, h.Name)
		}
	}
	return names
}

func startFails(t *testing.T, h *cluster.Host, why string) {
	t.Helper()
	err := h.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Contains(t, err.Error(), why)
	assert.False(t, h.LVM.Active("vg_plain", "vm1"), "nothing is left of it")
}

// cutOff makes calls to and from a host fail, until another one, or "" for none, is cut off in its place.
func cutOff(c *cluster.Cluster, host string) (instead func(host string)) {
	var off atomic.Value
	off.Store(host)
	c.Cut.Set(func(from, to, _ string) bool { return from == off.Load() || to == off.Load() })
	return func(host string) { off.Store(host) }
}

func TestClaimsKeepOthersAway(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b", "kvm-c")
	a, b := hosts[0], hosts[1]
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	assert.Equal(t, []string{"kvm-a"}, active(hosts))
	startFails(t, b, "vg_plain/vm1 is claimed exclusively by kvm-a for guest vm1; stop the guest that uses it there, or migrate it")
	assert.Equal(t, []string{"kvm-a"}, active(hosts))
	cluster.AwaitSettled(t, a)
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	assert.Empty(t, active(hosts), "released when virsh returns")
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	assert.Equal(t, []string{"kvm-b"}, active(hosts))
	cluster.AwaitSettled(t, b)

	rows, err := b.Store().Commands(ctx, api.CommandFilter{Limit: 100})
	require.NoError(t, err)
	assert.True(t, slices.ContainsFunc(rows, func(c api.Command) bool {
		return slices.Equal(c.Argv, []string{"lvchange", "-ay", "vg_plain/vm1"})
	}), "no lock is asked of LVM")
}

func TestClaimsNotOptedIn(t *testing.T) {
	suite.Ordinary(t)
	c, hosts := claiming(t, "kvm-a", "kvm-b")
	for _, h := range c.Hosts {
		h.Members = nil
	}
	a := hosts[0]
	_, err := a.Run("lvchange", "-ay", "vg_plain/vm1")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Start(ctx, "vm1"), "out of scope")
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	assert.Equal(t, []string{"kvm-a"}, active(hosts), "and left alone")
}

// Activated by hand, or by the boot of that host.
func TestClaimsSeeWhatIsActive(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b")
	a, b := hosts[0], hosts[1]
	_, err := b.Run("lvchange", "-ay", "vg_plain/vm1")
	require.NoError(t, err)
	startFails(t, a,
		"vg_plain/vm1 is active on kvm-b but was not activated by virtlvm; to deactivate it, run 'ssh kvm-b lvchange -an vg_plain/vm1'")

	// There it may be used; its device is refreshed, it may be old.
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	rows, err := b.Store().Commands(ctx, api.CommandFilter{Limit: 100})
	require.NoError(t, err)
	assert.True(t, slices.ContainsFunc(rows, func(c api.Command) bool {
		return slices.Equal(c.Argv, []string{"lvchange", "--refresh", "vg_plain/vm1"})
	}))
}

func TestClaimsNeedTheSameMembers(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b", "kvm-c")
	a, b := hosts[0], hosts[1]
	b.SetMembers("vg_plain", "kvm-a", "kvm-b")
	startFails(t, a, "the members of vg_plain are kvm-a, kvm-b, kvm-c on kvm-a, but kvm-a, kvm-b on kvm-b; "+
		"configure the same members in virtlvm.toml on all hosts")
	startFails(t, b, "the members of vg_plain are")
	startFails(t, hosts[2], "the members of vg_plain are")
	b.SetMembers("vg_plain", "kvm-a", "kvm-b", "kvm-c")
	require.NoError(t, a.Virt.Start(ctx, "vm1"))

	a.SetMembers("vg_plain", "kvm-b", "kvm-c")
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"), "a stop never needs the others")
	assert.Empty(t, active(hosts))
	startFails(t, a, "this host (kvm-a) is not among the members of vg_plain in virtlvm.toml (kvm-b, kvm-c)")
}

func TestClaimsSilenceAndFencing(t *testing.T) {
	suite.Ordinary(t)
	c, hosts := claiming(t, "kvm-a", "kvm-b", "kvm-c")
	a, b, other := hosts[0], hosts[1], hosts[2]
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	_, err := b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-a"}, "tester")
	require.ErrorContains(t, err, "kvm-a is responding and cannot be declared fenced")
	_, err = b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-x"}, "tester")
	require.ErrorContains(t, err, "kvm-x is not a member")
	_, err = b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-b"}, "tester")
	require.ErrorContains(t, err, "kvm-b is the local host and cannot be declared fenced")
	_, err = b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-a", Withdraw: true}, "tester")
	require.ErrorContains(t, err, "kvm-a is not declared fenced on kvm-b; fenced hosts: none")

	a.PowerCut()
	startFails(t, b, "kvm-a, a member of vg_plain, did not report its claims (cannot reach kvm-a: no answer), "+
		"so no volume in the group can be activated; bring that host back online or, if you are certain that it is powered off, "+
		"run 'ssh kvm-b virtlvm host fenced kvm-a'")
	_, err = b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-a"}, "tester")
	require.NoError(t, err)
	startFails(t, other, "kvm-a, a member of vg_plain, did not report its claims") // it has not been told
	_, err = b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-aa", Withdraw: true}, "tester")
	require.ErrorContains(t, err, "kvm-aa is not declared fenced on kvm-b; fenced hosts: kvm-a")
	_, err = b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-a", Withdraw: true}, "tester")
	require.NoError(t, err)
	startFails(t, b, "kvm-a, a member of vg_plain, did not report its claims")
	_, err = b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-a"}, "tester")
	require.NoError(t, err)
	b.StopDaemon()
	b.StartDaemon()
	require.NoError(t, b.Virt.Start(ctx, "vm1"), "written down")
	assert.Equal(t, []string{"kvm-b"}, active(hosts))

	// It is back, with another boot: its silence counts again, at once.
	a.Boot()
	startFails(t, a, "is claimed exclusively by kvm-b for guest vm1")
	assert.Empty(t, b.Engine().FencedHosts())
	require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
	cutOff(c, "kvm-a")
	startFails(t, b, "kvm-a, a member of vg_plain, did not report its claims")
	startFails(t, a, "kvm-b, a member of vg_plain, did not report its claims")

	// The site's own word.
	b.FenceStatus.Set(func(string) (bool, error) { return false, errors.New("no answer from the power switch") })
	startFails(t, b, "kvm-a, a member of vg_plain, did not report its claims")
	b.FenceStatus.Set(func(host string) (bool, error) { return host == "kvm-a", nil })
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	startFails(t, a, "kvm-b, a member of vg_plain, did not report its claims")
}

// Declared off by mistake: that it is heard of is enough.
func TestClaimsOfAHostFencedInError(t *testing.T) {
	suite.Ordinary(t)
	c, hosts := claiming(t, "kvm-a", "kvm-b")
	a, b := hosts[0], hosts[1]
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	startFails(t, b, "is claimed exclusively by kvm-a")
	cut := cutOff(c, "kvm-a")
	_, err := b.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-a"}, "tester")
	require.NoError(t, err)
	cut("") // before anything was started
	startFails(t, b, "is claimed exclusively by kvm-a")
	cut("kvm-a")
	startFails(t, b, "kvm-a, a member of vg_plain, did not report its claims")
	assert.Contains(t, b.Engine().Status(ctx).Events[0].Text, "kvm-a was declared fenced (by tester, at ")
}

func TestClaimsBothAtOnce(t *testing.T) {
	suite.Sweep(t)
	rounds := 200
	if testing.Short() || suite.Sampled() {
		rounds = 20
	}
	_, hosts := claiming(t, "kvm-a", "kvm-b", "kvm-c")
	won := map[string]int{}
	for i := range rounds {
		errs := make([]error, len(hosts))
		var wg sync.WaitGroup
		for n, h := range hosts {
			wg.Go(func() { errs[n] = h.Virt.Start(ctx, "vm1") })
		}
		wg.Wait()
		var winner *cluster.Host
		for n, h := range hosts {
			if errs[n] == nil {
				require.Nil(t, winner, "round %d: two run: %v", i, errs)
				winner = h
			}
		}
		require.NotNil(t, winner, "round %d: nobody runs: %v", i, errs)
		require.Equal(t, []string{winner.Name}, active(hosts))
		won[winner.Name]++
		require.NoError(t, winner.Virt.Destroy(ctx, "vm1"))
		require.Empty(t, active(hosts))
	}
	t.Logf("%d rounds, won by %v", rounds, won)
}

// kvm-a would win a tie by its name, but withdraws because kvm-b already has a volume.
func TestClaimsTieGoesToTheHolder(t *testing.T) {
	suite.Ordinary(t)
	activate := func(mode string) func(*cluster.Host) error {
		return func(h *cluster.Host) error {
			_, err := h.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_plain/vm1", Mode: mode}, "operator uid 0")
			return err
		}
	}
	for name, take := range map[string]func(*cluster.Host) error{
		"exclusive": activate("ex"),
		"shared":    activate("sh"),
		"lvchange":  func(h *cluster.Host) error { _, err := h.Run("lvchange", "-ay", "vg_plain/vm1"); return err },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, hosts := claiming(t, "kvm-a", "kvm-b", "kvm-c")
			a, b := hosts[0], hosts[1]
			_, err := c.SAN.AddLV("vg_plain", san.LVSpec{Name: "data"})
			require.NoError(t, err)
			for _, h := range hosts {
				cluster.Define(t, h, "vm1", 1, cluster.Disk{Path: "/dev/vg_plain/vm1"}, cluster.Disk{Path: "/dev/vg_plain/data"})
			}
			require.NoError(t, take(b))

			// The query of kvm-a is delayed until kvm-b has seen its intent and decided.
			published, publish := context.WithCancel(ctx)
			decided, decide := context.WithCancel(ctx)
			var queries atomic.Int32
			c.Cut.Set(func(from, to, path string) bool {
				switch {
				case path != api.CallClaims.Path:
				case from == a.Name:
					publish()
					<-decided.Done()
				case from == b.Name && to == a.Name && queries.Add(1) == 2:
					decide()
				}
				return false
			})
			lost := make(chan error)
			go func() { lost <- a.Virt.Start(ctx, "vm1") }()
			<-published.Done()
			assert.NoError(t, b.Virt.Start(ctx, "vm1"))
			decide()
			assert.ErrorContains(t, <-lost, "kvm-b")
			assert.Equal(t, []string{"kvm-b"}, active(hosts))
		})
	}
}

func TestClaimsMigrate(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b", "kvm-c")
	a, b, other := hosts[0], hosts[1], hosts[2]
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	mode := func(h *cluster.Host) string {
		vols, err := h.Engine().Volumes(ctx, "vg_plain")
		require.NoError(t, err)
		require.Len(t, vols, 1)
		return vols[0].Actual
	}
	during := ""
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		if s == fakevirt.StepPerforming {
			during = mode(a) + " " + mode(b)
			startFails(t, other, "vg_plain/vm1 is claimed in shared mode by kvm-a for guest vm1")
		}
		return nil
	}}))
	assert.Equal(t, "sh sh", during)
	require.Eventually(t, func() bool {
		b.Engine().Kick()
		return mode(a) == "off" && mode(b) == "ex"
	}, 20*time.Second, 50*time.Millisecond)
	cluster.AwaitSettled(t, a)
	cluster.AwaitSettled(t, b)
	assert.Equal(t, []string{"kvm-b"}, active(hosts))
	startFails(t, a, "is claimed exclusively by kvm-b")

	// It fails: the source has it alone again.
	require.Error(t, fakevirt.Migrate(ctx, b.Virt, a.Virt, "vm1",
		fakevirt.MigrateOptions{Step: failAt(fakevirt.StepPerforming, fakevirt.ErrAborted)}))
	require.Eventually(t, func() bool {
		a.Engine().Kick()
		b.Engine().Kick()
		return mode(a) == "off" && mode(b) == "ex"
	}, 20*time.Second, 50*time.Millisecond)
}

func TestClaimsOutliveTheDaemon(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b")
	a, b := hosts[0], hosts[1]
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	cluster.AwaitSettled(t, a)
	a.StopDaemon()
	startFails(t, b, "kvm-a, a member of vg_plain, did not report its claims")
	a.StartDaemon()
	startFails(t, b, "is claimed exclusively by kvm-a for guest vm1")
	cluster.AwaitSettled(t, a)
}

// A guest that ran before virtlvm did claims what it has, if nobody else has it.
func TestClaimsOfAnAdoptedGuest(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b")
	a, b := hosts[0], hosts[1]
	a.BreakGlass.Store(true)
	_, err := a.Run("lvchange", "-ay", "vg_plain/vm1")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	a.BreakGlass.Store(false)
	a.Engine().Kick()
	require.Eventually(t, func() bool { return a.Engine().Status(ctx).Holds.Exclusive == 1 }, time.Minute, 10*time.Millisecond)
	cluster.AwaitSettled(t, a)
	startFails(t, b, "is claimed exclusively by kvm-a for guest vm1")
}

func TestClaimsChangeNoMetadata(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b")
	a := hosts[0]
	_, err := a.Engine().Create(ctx, activation.Owner{Key: "one"}, "vg_plain/new", 4<<20)
	require.ErrorContains(t, err, "volume group vg_plain does not use lvmlockd, so virtlvm cannot create")
}

// measured is a network that notes how many volumes one question is about.
type measured struct {
	cluster.Net
	most *atomic.Int64
}

func (n measured) Call(ctx context.Context, from, to, path string, body []byte) ([]byte, error) {
	if path == api.CallClaims.Path {
		var q api.ClaimsQuery
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, err
		}
		n.most.Store(max(n.most.Load(), int64(len(q.LVs))))
	}
	return n.Net.Call(ctx, from, to, path, body)
}

// A volume group of hundreds of volumes is asked about in parts: what is larger than the
// server takes would be refused each time.
func TestClaimsOfManyVolumes(t *testing.T) {
	suite.Ordinary(t)
	c, hosts := claiming(t, "kvm-a", "kvm-b")
	a, b := hosts[0], hosts[1]
	for i := range 600 {
		_, err := c.SAN.AddLV("vg_plain", san.LVSpec{Name: fmt.Sprintf("d%d", i)})
		require.NoError(t, err)
	}
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	var most atomic.Int64
	c.Net.Set(measured{c.Direct(), &most})
	vols, err := a.Engine().Volumes(ctx, "vg_plain")
	require.NoError(t, err)
	assert.Len(t, vols, 601)
	held := 0
	for _, v := range vols {
		for _, h := range v.Holders {
			held++
			assert.Equal(t, "vg_plain/vm1 kvm-b", v.Name+" "+h.Host)
		}
	}
	assert.Equal(t, 1, held)
	assert.EqualValues(t, 500, most.Load())
}

// Hosts that have neither lvmlockd nor sanlock need none of them for it.
func TestClaimsWithoutLvmlockd(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b")
	a, b := hosts[0], hosts[1]
	for _, h := range hosts {
		require.NoError(t, h.LVM.LockStop("vg_san"))
		require.NoError(t, h.LVM.StopLvmlockd())
		require.NoError(t, h.LVM.KillSanlock())
		h.StopDaemon()
		h.StartDaemon()
	}
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	startFails(t, b, "vg_plain/vm1 is claimed exclusively by kvm-a for guest vm1")
	lock, err := b.Locks().Show(ctx, "vg_plain/vm1")
	require.NoError(t, err)
	require.Len(t, lock.Hosts, 1)
	assert.Equal(t, api.KnownPeers, lock.Known)
	assert.Equal(t, "kvm-a", lock.Hosts[0].Host)
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
	require.Eventually(t, func() bool {
		b.Engine().Kick()
		return b.Engine().Status(ctx).Holds.Exclusive == 1 && len(b.Engine().Status(ctx).Pending) == 0 && slices.Equal(active(hosts),
			[]string{"kvm-b"})
	}, 20*time.Second, 50*time.Millisecond)
	cluster.AwaitSettled(t, b)
}

// A third member that is silent keeps the destination from claiming what would be lent: so
// nothing is lent, and the source keeps it to itself.
func TestClaimsMigrateBesideASilentMember(t *testing.T) {
	suite.Ordinary(t)
	c, hosts := claiming(t, "kvm-a", "kvm-b", "kvm-c")
	a, b := hosts[0], hosts[1]
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	cluster.AwaitSettled(t, a)
	cut := cutOff(c, "kvm-c")
	err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{})
	require.ErrorContains(t, err, "kvm-c, a member of vg_plain, did not report its claims")
	assert.Equal(t, []string{"kvm-a"}, active(hosts))
	cluster.AwaitSettled(t, a)
	assert.Equal(t, 1, a.Engine().Status(ctx).Holds.Exclusive)
	cut("")
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
}
