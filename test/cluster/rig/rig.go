// Package rig adds long-running commands to the simulated hosts of package cluster. Rig takes one command through its
// steps, and can kill the daemon between any two. AdminSim, BackupSim and Fleet run the daemons' real loops in simulated
// time. The package also has the fixtures and assertions that the tests of several subjects share.
package rig

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/jobtest"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

// Rig is a cluster whose hosts run long-running commands: programs and libvirt's jobs go on
// while a daemon is down.
type Rig struct {
	Forgotten sync.Map // "HOST PEER" for each deletion of keys
	T         *testing.T
	Cluster   *cluster.Cluster
	A, B      *cluster.Host
	Jobs      map[string]*jobtest.InProcess // by host
	Kill      *Killer
	// Step is called between the steps of a migration, see fakevirt.MigrateOptions.
	Step func(fakevirt.Step) error
	// Images, if set, is the real qemu-img in place of the fake one and of QEMU's block jobs.
	Images *RealImages
	// Libvirts has the version of libvirt, as a uint64, by the name of a host. The default is that of Debian 13.
	Libvirts sync.Map
	// Grown is how much BlockResize has added to the disk of a running guest.
	Grown int64
	// Copies counts the block copies that were begun.
	Copies int
	// Unresponsive makes every libvirt call of the daemon on host a time out.
	Unresponsive atomic.Bool
	// Away is the error of such a call; nil: it is not answered in time.
	Away *api.Error
	// Slow: libvirt begins a copy, or attaches a disk, once when nobody waits for its answer any more.
	Slow bool
	late func()
	// DuringBackup is called while libvirt makes a backup; ctx ends where it is aborted.
	DuringBackup func(ctx context.Context) error
	// Boots is called while the guest of a backup test runs, and reports whether its agent connects.
	Boots func(ctx context.Context, definition string) bool
	// Thawed counts the guests that the daemon has thawed.
	Thawed int
	// StaysFrozen: the script of a backup cannot thaw the guest.
	StaysFrozen bool
	// Link, if there is one, gives a file its name in place of os.Link.
	Link func(from, to string) error
	// IgnoresDetach makes running guests keep a disk that is being detached.
	IgnoresDetach bool
	// Detached, if there is one, is called when a running guest has let go of a disk.
	Detached func()
	// Unreadable: no definition can be read.
	Unreadable atomic.Bool
	// BeforeUndefine, if set, is called before a guest is undefined.
	BeforeUndefine func()
	// ZeroFirst is the volume group with zero_on_delete.
	ZeroFirst string
	// Asked counts the commands: each has a key of its own, the first ends in 7.
	Asked int
	// Registry, if set, replaces the daemon's.
	Registry deps.Registry
	Array    array
	// sim is set if the daemons run their real loops.
	sim *AdminSim
	// Adapt, if set, changes the dependencies of the commands on a host.
	Adapt func(*cluster.Host, *deps.Deps)
}

// Size is the size of the volumes. It is small, so that copies are fast.
const Size = 8 << 20

// New makes vg_san and vg_two, with vm1 defined on both hosts and its volume
// vg_san/vm1 full of a pattern. There may be more hosts.
func New(t *testing.T, more ...string) *Rig {
	t.Helper()
	c := cluster.New(t, append([]string{"kvm-a", "kvm-b"}, more...)...)
	r := &Rig{T: t, Cluster: c, A: c.Hosts["kvm-a"], B: c.Hosts["kvm-b"], Jobs: map[string]*jobtest.InProcess{}, Kill: &Killer{}}
	require.NoError(t, c.SAN.AddVG(san.VGSpec{Name: "vg_two"}))
	r.AddVolume("vg_san", "vm1", Size)
	require.NoError(t, os.WriteFile(r.Data("vg_san/vm1"), PatternData, 0o600))
	for _, h := range c.Hosts {
		_, err := h.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}))
		require.NoError(t, err)
		r.Jobs[h.Name] = &jobtest.InProcess{Run: r.Program(h)}
	}
	c.Commands.Set(r.connect)
	t.Cleanup(func() {
		r.Kill.Revive()
		for _, j := range r.Jobs {
			j.Wait()
		}
	})
	return r
}

// Kind makes a kind as the daemon that runs now has it.
func (r *Rig) Kind(h *cluster.Host, name string) command.Kind {
	r.T.Helper()
	return all.All(r.Deps(h.Daemon(), r.Kill))[name]
}

// Deps returns the dependencies of the commands on a host, which kill can interrupt.
func (r *Rig) Deps(d *cluster.Daemon, kill *Killer) deps.Deps {
	k := d.Node.UnwrappedDeps()
	r.connectWith(d, &k, kill)
	return k
}

// connect is Cluster.Commands.
func (r *Rig) connect(d *cluster.Daemon, k *deps.Deps) { r.connectWith(d, k, &Killer{}) }

func (r *Rig) connectWith(d *cluster.Daemon, k *deps.Deps, kill *Killer) {
	h, runner, definitions := d.Host, d.Host.LVM.Runner(), k.Definitions
	if r.Images != nil {
		runner = r.Images
	}
	k.Engine, k.Peers, k.Locks = mortalEngine{k.Engine, kill}, mortalPeers{k.Peers, kill}, mortalLocks{k.Locks, kill}
	k.Jobs, k.LUNs, k.Files = mortalJobs{r.Jobs[h.Name], kill}, arrayPort{&r.Array, h, r.Cluster, kill}, r.Files(h)
	k.Virt, k.Virsh = mortalVirt{virtOf{h, r}, kill}, virtOf{h, r}
	k.Images = qemuimg.Tool{Inspector: &domain.Inspector{Runner: runner}, Runner: runner}
	k.Definitions = func() ([]*domain.Domain, error) {
		if r.Unreadable.Load() {
			return nil, errors.New("input/output error")
		}
		return definitions()
	}
	selectDefinitions := k.Shortcuts.Definitions
	k.Shortcuts.Definitions = func(name, uuid string) ([]*domain.Domain, error) {
		if r.Unreadable.Load() {
			return nil, errors.New("input/output error")
		}
		return selectDefinitions(name, uuid)
	}
	bySettings := k.ZeroFirst
	k.ZeroFirst = func(ctx context.Context, vg string) bool {
		return vg == r.ZeroFirst || (r.sim != nil && bySettings(ctx, vg))
	}
	k.ForgetPeer = func(_ context.Context, host string) error {
		r.Forgotten.Store(h.Name+" "+host, true)
		return nil
	}
	k.TestPorts = func(context.Context, []string) ports.Result { return ports.Result{} }
	k.Registry = cmp.Or(r.Registry, k.Registry)
	if r.Adapt != nil {
		r.Adapt(h, k)
	}
}
