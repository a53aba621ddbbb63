package cluster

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
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// rig is a cluster whose hosts run long-running commands: programs and libvirt's jobs go on
// while a daemon is down.
type rig struct {
	forgotten sync.Map // "HOST PEER" for each deletion of keys
	t         *testing.T
	c         *Cluster
	a, b      *Host
	jobs      map[string]*jobtest.InProcess // by host
	kill      *killer
	// step is called between the steps of a migration, see fakevirt.MigrateOptions.
	step func(fakevirt.Step) error
	// images, if set, is the real qemu-img in place of the fake one and of QEMU's block jobs.
	images *realImages
	// grown is how much BlockResize has added to the disk of a running guest.
	grown int64
	// copies counts the block copies that were begun.
	copies int
	// unresponsive makes every libvirt call of the daemon on host a time out.
	unresponsive atomic.Bool
	// away is the error of such a call; nil: it is not answered in time.
	away *api.Error
	// slow: libvirt begins a copy, or attaches a disk, once when nobody waits for its answer any more.
	slow bool
	late func()
	// duringBackup is called while libvirt makes a backup; ctx ends where it is aborted.
	duringBackup func(ctx context.Context) error
	// boots is called while the guest of a backup test runs, and reports whether its agent connects.
	boots func(ctx context.Context, definition string) bool
	// thawed counts the guests that the daemon has thawed.
	thawed int
	// staysFrozen: the script of a backup cannot thaw the guest.
	staysFrozen bool
	// link, if there is one, gives a file its name in place of os.Link.
	link func(from, to string) error
	// ignoresDetach makes running guests keep a disk that is being detached.
	ignoresDetach bool
	// detached, if there is one, is called when a running guest has let go of a disk.
	detached func()
	// unreadable: no definition can be read.
	unreadable atomic.Bool
	// beforeUndefine, if set, is called before a guest is undefined.
	beforeUndefine func()
	// zeroFirst is the volume group with zero_on_delete.
	zeroFirst string
	// asked counts the commands: each has a key of its own, the first ends in 7.
	asked int
	// registry, if set, replaces the daemon's.
	registry deps.Registry
	array    array
	// sim is set if the daemons run their real loops.
	sim *adminSim
	// adapt, if set, changes the dependencies of the commands on a host.
	adapt func(*Host, *deps.Deps)
}

// size of the volumes: small, to be copied fast.
const rigSize = 8 << 20

// newRig makes vg_san and vg_two, with vm1 defined on both hosts and its volume
// vg_san/vm1 full of a pattern. There may be more hosts.
func newRig(t *testing.T, more ...string) *rig {
	t.Helper()
	c := New(t, append([]string{"kvm-a", "kvm-b"}, more...)...)
	r := &rig{t: t, c: c, a: c.Hosts["kvm-a"], b: c.Hosts["kvm-b"], jobs: map[string]*jobtest.InProcess{}, kill: &killer{}}
	require.NoError(t, c.SAN.AddVG(san.VGSpec{Name: "vg_two"}))
	r.volume("vg_san", "vm1", rigSize)
	require.NoError(t, os.WriteFile(r.data("vg_san/vm1"), patternData, 0o600))
	for _, h := range c.Hosts {
		_, err := h.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1"}))
		require.NoError(t, err)
		r.jobs[h.Name] = &jobtest.InProcess{Run: r.program(h)}
	}
	c.Commands.Set(r.connect)
	t.Cleanup(func() {
		r.kill.revive()
		for _, j := range r.jobs {
			j.Wait()
		}
	})
	return r
}

// kind makes a kind as the daemon that runs now has it.
func (r *rig) kind(h *Host, name string) command.Kind {
	r.t.Helper()
	return all.All(r.deps(h.Daemon(), r.kill))[name]
}

// deps returns the dependencies of the commands on a host, which kill can interrupt.
func (r *rig) deps(d *Daemon, kill *killer) deps.Deps {
	k := d.Node.UnwrappedDeps()
	r.connectWith(d, &k, kill)
	return k
}

// connect is Cluster.Commands.
func (r *rig) connect(d *Daemon, k *deps.Deps) { r.connectWith(d, k, &killer{}) }

func (r *rig) connectWith(d *Daemon, k *deps.Deps, kill *killer) {
	h, runner, definitions := d.Host, d.Host.LVM.Runner(), k.Definitions
	if r.images != nil {
		runner = r.images
	}
	k.Engine, k.Peers, k.Locks = mortalEngine{k.Engine, kill}, mortalPeers{k.Peers, kill}, mortalLocks{k.Locks, kill}
	k.Jobs, k.LUNs, k.Files = mortalJobs{r.jobs[h.Name], kill}, arrayPort{&r.array, h, r.c, kill}, r.files(h)
	k.Virt, k.Virsh = mortalVirt{virtOf{h, r}, kill}, virtOf{h, r}
	k.Images = qemuimg.Tool{Inspector: &domain.Inspector{Runner: runner}, Runner: runner}
	k.Definitions = func() ([]*domain.Domain, error) {
		if r.unreadable.Load() {
			return nil, errors.New("input/output error")
		}
		return definitions()
	}
	k.ZeroFirst = func(vg string) bool { return vg == r.zeroFirst }
	k.ForgetPeer = func(_ context.Context, host string) error {
		r.forgotten.Store(h.Name+" "+host, true)
		return nil
	}
	k.TestPorts = func(context.Context, []string) ports.Result { return ports.Result{} }
	k.Registry = cmp.Or(r.registry, k.Registry)
	if r.adapt != nil {
		r.adapt(h, k)
	}
}
