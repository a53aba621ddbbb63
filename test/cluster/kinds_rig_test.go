package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/jobtest"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
	"virtlvm/test/cluster/suite"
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

func (r *rig) volume(vg, lv string, size int64) {
	r.t.Helper()
	_, err := r.c.SAN.AddLV(vg, san.LVSpec{Name: lv, Size: size})
	require.NoError(r.t, err)
}

// data is the file behind a volume.
func (r *rig) data(name string) string {
	r.t.Helper()
	vg, lv, _ := strings.Cut(name, "/")
	v, err := r.c.SAN.Volume(vg, lv)
	require.NoError(r.t, err)
	return v.Data
}

func (r *rig) content(name string) []byte {
	r.t.Helper()
	data, err := os.ReadFile(r.data(name))
	require.NoError(r.t, err)
	return data
}

func (r *rig) exists(name string) bool {
	vg, lv, _ := strings.Cut(name, "/")
	_, err := r.c.SAN.Volume(vg, lv)
	return err == nil
}

// tags is allTags without the identity and the attribution of leftovers, which have their own tests.
func (r *rig) tags(name string) []string { return unattributed(r.allTags(name)) }

func unattributed(tags []string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(tag string) bool {
		return strings.HasPrefix(tag, model.TagLeftover) || strings.HasPrefix(tag, model.TagGuest) || model.IsDiskTag(tag)
	})
}

// allTags returns the tags of a volume as LVM on host b shows them.
func (r *rig) allTags(name string) []string {
	r.t.Helper()
	out, err := r.b.Run("lvs", "--noheadings", "-o", "lv_tags", name)
	require.NoError(r.t, err, out)
	return strings.FieldsFunc(strings.TrimSpace(out), func(c rune) bool { return c == ',' })
}

// pattern returns the content of vg_san/vm1.
func pattern() []byte { return bytes.Clone(patternData) }

var patternData = bytes.Repeat([]byte("the content of vm1's disk; "), rigSize/27+1)[:rigSize]

// program stands in for programs in units.
func (r *rig) program(h *Host) func(context.Context, []string, io.Writer, io.Writer) int {
	return func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
		if argv[0] == "virtlvmd" {
			return r.jobStep(ctx, h, argv[2:], stdout, stderr)
		}
		if (argv[0] == "qemu-img" || argv[0] == "qemu-io") && r.images != nil {
			return r.images.exec(argv, stdout, stderr)
		}
		if argv[0] == "pvmove" {
			require.NoError(r.t, arrayPort{&r.array, h, r.c, &killer{}}.Run(ctx, argv...))
			return 0
		}
		if argv[0] == "systemd-analyze" {
			code, err := new(hostfile.FS).Run(context.Background(), nil, argv, stdout, stderr)
			require.NoError(r.t, err)
			return code
		}
		if argv[0] == "qemu-storage-daemon" {
			return storageDaemon(ctx, h, argv, stderr)
		}
		if argv[0] != "virsh" {
			return h.LVM.Exec(ctx, argv, stdout, stderr)
		}
		if slices.Contains(argv, "--domain") {
			return r.power(ctx, h, argv, stderr)
		}
		// virsh -c qemu:///system migrate OPTIONS UUID qemu+ssh://HOST/system?...
		uri := argv[len(argv)-1]
		to, _, _ := strings.Cut(strings.TrimPrefix(uri, "qemu+ssh://"), "/")
		dst := r.c.Hosts[to]
		o := fakevirt.MigrateOptions{Persistent: slices.Contains(argv, "--persistent"), UndefineSource: slices.Contains(argv, "--undefinesource"), Offline: slices.Contains(argv, "--offline"), Step: r.step}
		err := fmt.Errorf("no host %q in %q", to, uri)
		if dst != nil {
			err = fakevirt.Migrate(ctx, h.Virt, dst.Virt, nameOf(h, argv[len(argv)-2]), o.WithStorage(argv))
		}
		if err == nil {
			return 0
		}
		var e *fakevirt.Error
		text := "error: " + err.Error() + "\n"
		if errors.As(err, &e) {
			text = e.Virsh()
		}
		_, _ = io.WriteString(stderr, text)
		return 1
	}
}

func nameOf(h *Host, uuid string) string {
	all, err := h.Virt.List()
	if err != nil {
		return ""
	}
	for _, g := range all {
		if g.UUID == uuid {
			return g.Name
		}
	}
	return ""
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

// virtOf is libvirt's RPC on a fake libvirt.
type virtOf struct {
	h *Host
	r *rig
}

var errUnresponsive = api.NewError(api.KindUnknown, "libvirt has not answered in time")

func (v virtOf) call(uuid string, f func(name string) error) error {
	if v.r.unresponsive.Load() && v.h == v.r.a {
		return cmp.Or(v.r.away, errUnresponsive)
	}
	if late := v.r.late; late != nil { // one after the other
		v.r.late = nil
		late()
	}
	var err error
	if do := func() { err = f(nameOf(v.h, uuid)) }; v.r.sim == nil {
		do()
	} else {
		v.r.sim.point(v.h, "libvirt", do)
	}
	if err != nil {
		return api.NewError(api.KindInternal, err.Error())
	}
	return nil
}

// slowly does something only before the next call, where libvirt is slow.
func (v virtOf) slowly(do func() error) error {
	if !v.r.slow {
		return do()
	}
	v.r.slow = false
	v.r.late = func() { require.NoError(v.r.t, do()) }
	return errUnresponsive
}

func (v virtOf) JobStats(context.Context, string) (rpc.Job, error) {
	return rpc.Job{Active: true, Total: 3, Done: 1, Remaining: 2}, nil
}

func (v virtOf) BlockJob(_ context.Context, uuid, target string) (job rpc.BlockJob, err error) {
	return job, v.call(uuid, func(string) error {
		snap, err := running.New(v.h.Virt.RunDir(), filepath.Join(v.h.dir, "proc")).Observe()
		if err != nil {
			return err
		}
		doc, err := domain.ParseStatus(snap.ByUUID[uuid].XML)
		if err != nil {
			return err
		}
		for _, d := range doc.Disks {
			if d.Target == target && d.Mirror != nil {
				job = rpc.BlockJob{Found: true, Copy: true, Done: 1, End: 3}
			}
		}
		return nil
	})
}

func (v virtOf) BlockCopy(ctx context.Context, uuid, target, device, format string, _ int64, backing ...string) error {
	v.r.copies++
	if v.r.images != nil {
		v.r.images.mirror(device)
	}
	return v.slowly(func() error {
		return v.call(uuid, func(name string) error { return v.h.Virt.BlockCopy(ctx, name, target, device, format, backing...) })
	})
}

func (v virtOf) Pivot(ctx context.Context, uuid, target string) error {
	if v.r.images != nil {
		defer v.r.images.pivoted()
	}
	return v.call(uuid, func(name string) error { return v.h.Virt.Pivot(ctx, name, target) })
}

func (v virtOf) AbortBlockJob(ctx context.Context, uuid, target string) error {
	return v.call(uuid, func(name string) error { return v.h.Virt.AbortCopy(ctx, name, target) })
}

func (v virtOf) Thaw(_ context.Context, uuid string) error {
	return v.call(uuid, func(string) error { v.r.thawed++; return nil })
}

func (v virtOf) BlockResize(ctx context.Context, uuid, target string, size int64) error {
	return v.call(uuid, func(name string) error {
		v.r.grown = size - rigSize
		return v.h.Virt.BlockResize(ctx, name, target, size)
	})
}

func (v virtOf) AttachDisk(ctx context.Context, uuid string, d rpc.Disk, where rpc.Where) error {
	return v.slowly(func() error {
		return v.call(uuid, func(name string) error {
			return v.h.Virt.Attach(ctx, name, fakevirt.Device{Path: d.Device, Target: d.Target, Format: d.Format, ReadOnly: d.ReadOnly, Secret: d.Secret, Backing: rpc.BackingStore(d.Chain)}, where == rpc.InDefinition)
		})
	})
}

func (virtOf) Confine(context.Context, string, string, ...string) error { return nil }

func (v virtOf) DetachDisk(ctx context.Context, uuid string, d rpc.Disk, where rpc.Where) error {
	if v.r.ignoresDetach && where == rpc.InGuest {
		return nil
	}
	err := v.call(uuid, func(name string) error { return v.h.Virt.Detach(ctx, name, d.Target, where == rpc.InDefinition) })
	if v.r.detached != nil && where == rpc.InGuest {
		v.r.detached()
	}
	return err
}

func (v virtOf) RedefineDisk(ctx context.Context, uuid, target string, from, to rpc.DiskSource) error {
	refused := false
	err := v.call(uuid, func(name string) error {
		return v.h.Virt.Redefine(ctx, name, target, func(d *libvirtxml.DomainDisk) error {
			at := rpc.DiskSource{Path: fakevirt.Path(d.Source)}
			if d.Source.Volume != nil {
				at.Pool, at.Volume = d.Source.Volume.Pool, d.Source.Volume.Volume
			}
			if refused = at != from; refused {
				return fmt.Errorf("it has disk %s at %q, not at %q", target, at, from)
			}
			d.Source = fakevirt.Relocated(d.Source, to.Path)
			if to.Pool != "" {
				d.Source = &libvirtxml.DomainDiskSource{Volume: &libvirtxml.DomainDiskSourceVolume{Pool: to.Pool, Volume: to.Volume}}
			}
			if to.Format != "" && d.Driver != nil {
				d.Driver.Type = to.Format
			}
			return nil
		})
	})
	if refused {
		return api.NewError(api.KindInUse, err.Error())
	}
	return err
}

// errKilled is the end of a daemon, as a panic through the kind that it runs.
var errKilled = errors.New("the daemon was killed")

// killer ends the daemon at one place: before or after a call that a kind makes, or a
// command that the engine runs.
type killer struct {
	mu     sync.Mutex
	at     int    // the place; 0: none
	name   string // or the first call of that name
	after  bool
	n      int
	passed int // the value of n when it was disarmed
	dead   bool
	hit    string // what it hit
}

func (k *killer) step(what string, after bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if after == k.after && k.hit == "" {
		if k.n++; k.n == k.at || what == k.name {
			k.dead, k.hit = true, what
		}
	}
	if k.dead {
		panic(errKilled)
	}
}

// arm sets the place where the daemon dies: the nth, or the first call of a name.
func (k *killer) arm(at int, name string, after bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.at, k.name, k.after, k.n, k.passed = at, name, after, 0, max(k.n, k.passed)
	if at > 0 {
		k.passed = 0
	}
}

func (k *killer) isDead() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.dead
}

func (k *killer) revive() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dead = false
}

func guarded[T any](k *killer, what string, f func() (T, error)) (T, error) {
	k.step(what, false)
	v, err := f()
	k.step(what, true)
	return v, err
}

func guardedErr(k *killer, what string, f func() error) error {
	_, err := guarded(k, what, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

// runner and journal make killer a mortal: a dead daemon runs and writes nothing.
func (k *killer) runner(r run.Runner) run.Runner { return mortalRunner{r, k} }

func (k *killer) journal(j env.Journal) env.Journal { return mortalJournal{j, k} }

type mortalRunner struct {
	run.Runner
	k *killer
}

func (m mortalRunner) Run(ctx context.Context, cmd run.Cmd) (res run.Result, err error) {
	if m.k.isDead() {
		return run.Result{ExitCode: -1}, errKilled
	}
	changes := cmd.Name == "lvcreate" || cmd.Name == "lvremove" || cmd.Name == "lvchange" || cmd.Name == "lvextend" || cmd.Name == "lvreduce"
	if !changes {
		return m.Runner.Run(ctx, cmd)
	}
	defer func() {
		if p := recover(); p != nil {
			res, err = run.Result{ExitCode: -1}, errKilled
		}
	}()
	return guarded(m.k, strings.Join(cmd.Argv(), " "), func() (run.Result, error) { return m.Runner.Run(ctx, cmd) })
}

type mortalJournal struct {
	env.Journal
	k *killer
}

func (m mortalJournal) Begin(ctx context.Context, in journal.Intent, change journal.HoldChange) (int64, error) {
	if m.k.isDead() {
		return 0, errKilled
	}
	return m.Journal.Begin(ctx, in, change)
}

func (m mortalJournal) Finish(ctx context.Context, id int64, r journal.Result, change journal.HoldChange, queries ...journal.Query) error {
	if m.k.isDead() {
		return errKilled
	}
	return m.Journal.Finish(ctx, id, r, change, queries...)
}

func (m mortalJournal) ChangeHolds(ctx context.Context, change journal.HoldChange) error {
	if m.k.isDead() {
		return errKilled
	}
	return m.Journal.ChangeHolds(ctx, change)
}

func (m mortalJournal) ReplaceHolds(ctx context.Context, all []model.Hold) error {
	if m.k.isDead() {
		return errKilled
	}
	return m.Journal.ReplaceHolds(ctx, all)
}

type mortalEngine struct {
	deps.Engine
	k *killer
}

func (m mortalEngine) Acquire(ctx context.Context, w activation.Work, name string, role model.Role) (model.Volume, error) {
	return guarded(m.k, "Acquire "+name, func() (model.Volume, error) { return m.Engine.Acquire(ctx, w, name, role) })
}

func (m mortalEngine) ReleaseHolds(ctx context.Context, key string) error {
	return guardedErr(m.k, "ReleaseHolds", func() error { return m.Engine.ReleaseHolds(ctx, key) })
}

func (m mortalEngine) Create(ctx context.Context, w activation.Work, name string, size int64, tags ...string) (model.Volume, error) {
	return guarded(m.k, "Create", func() (model.Volume, error) { return m.Engine.Create(ctx, w, name, size, tags...) })
}

func (m mortalEngine) RetainVolume(ctx context.Context, w activation.Work, v model.Volume) {
	_ = guardedErr(m.k, "RetainVolume", func() error { m.Engine.RetainVolume(ctx, w, v); return nil })
}

func (m mortalEngine) Retag(ctx context.Context, w activation.Work, v model.Volume, add, del []string) error {
	return guardedErr(m.k, fmt.Sprint("Retag ", v.Name(), unattributed(add), unattributed(del)), func() error { return m.Engine.Retag(ctx, w, v, add, del) })
}

func (m mortalEngine) RemoveIncomplete(ctx context.Context, w activation.Work, name string, wipe func(model.Volume) error) error {
	return guardedErr(m.k, "RemoveIncomplete", func() error { return m.Engine.RemoveIncomplete(ctx, w, name, wipe) })
}

func (m mortalEngine) Resize(ctx context.Context, w activation.Work, v model.Volume, size int64) error {
	return guardedErr(m.k, "Resize", func() error { return m.Engine.Resize(ctx, w, v, size) })
}

func (m mortalEngine) Settle(ctx context.Context, uuid string) error {
	return guardedErr(m.k, "Settle", func() error { return m.Engine.Settle(ctx, uuid) })
}

type mortalLocks struct {
	deps.Locks
	k *killer
}

func (m mortalLocks) Transfer(ctx context.Context, req api.TransferRequest, by string) (api.TransferResult, error) {
	return guarded(m.k, "transfer", func() (api.TransferResult, error) { return m.Locks.Transfer(ctx, req, by) })
}

func (m mortalEngine) Remove(ctx context.Context, w activation.Work, v model.Volume) error {
	return guardedErr(m.k, "Remove", func() error { return m.Engine.Remove(ctx, w, v) })
}

type mortalJobs struct {
	*jobtest.InProcess
	k *killer
}

func (m mortalJobs) Start(ctx context.Context, job job.Job) error {
	return guardedErr(m.k, "start job", func() error { return m.InProcess.Start(ctx, job) })
}

func (m mortalJobs) Revoke(id string) (bool, error) {
	return guarded(m.k, "revoke job", func() (bool, error) { return m.InProcess.Revoke(id) })
}

func (m mortalJobs) Stop(ctx context.Context, id string) error {
	return guardedErr(m.k, "stop job", func() error { return m.InProcess.Stop(ctx, id) })
}

type mortalVirt struct {
	virtOf
	k *killer
}

func (m mortalVirt) BlockCopy(ctx context.Context, uuid, target, device, format string, n int64, backing ...string) error {
	return guardedErr(m.k, "block copy", func() error { return m.virtOf.BlockCopy(ctx, uuid, target, device, format, n, backing...) })
}

func (m mortalVirt) BlockResize(ctx context.Context, uuid, target string, size int64) error {
	return guardedErr(m.k, "block resize", func() error { return m.virtOf.BlockResize(ctx, uuid, target, size) })
}

func (m mortalVirt) AttachDisk(ctx context.Context, uuid string, d rpc.Disk, where rpc.Where) error {
	return guardedErr(m.k, "attach "+string(where), func() error { return m.virtOf.AttachDisk(ctx, uuid, d, where) })
}

func (m mortalVirt) DetachDisk(ctx context.Context, uuid string, d rpc.Disk, where rpc.Where) error {
	return guardedErr(m.k, "detach "+string(where), func() error { return m.virtOf.DetachDisk(ctx, uuid, d, where) })
}

func (m mortalVirt) Pivot(ctx context.Context, uuid, target string) error {
	return guardedErr(m.k, "pivot", func() error { return m.virtOf.Pivot(ctx, uuid, target) })
}

func (m mortalVirt) RedefineDisk(ctx context.Context, uuid, target string, from, to rpc.DiskSource) error {
	return guardedErr(m.k, "redefine disk", func() error { return m.virtOf.RedefineDisk(ctx, uuid, target, from, to) })
}

func (m mortalVirt) AbortBlockJob(ctx context.Context, uuid, target string) error {
	return guardedErr(m.k, "abort block job", func() error { return m.virtOf.AbortBlockJob(ctx, uuid, target) })
}

// mortal lets the daemon of host a die where the killer is armed.
func (r *rig) mortal() {
	r.a.StopDaemon()
	r.a.mortal = r.kill
	r.a.StartDaemon()
}

// boot brings host a back after a power cut, in both volume groups.
func (r *rig) boot() {
	r.t.Helper()
	r.a.Boot()
	require.NoError(r.t, r.a.LVM.LockStart("vg_two"))
}

// work is one command on its way, as the framework takes it: the state is written before a
// method is called, so that after a crash the next one is called.
type work struct {
	r     *rig
	h     *Host
	kind  string
	c     command.Command
	begun bool
	// mu guards c in once and cancel, because a job may cancel its own command.
	mu sync.Mutex
	// result is the typed result, which once takes out of the verdict.
	result json.RawMessage
	// warnings are appended to the reason of the verdict, as in the journal.
	warnings []api.Warning
	// tick is called each time that nothing is decided yet.
	tick func(command.Status)
	// restart is what happens to the host when its daemon has died; nil: it is started.
	restart func()
}

// ask plans a command on a host.
func (r *rig) ask(h *Host, kind string, args any) (*work, error) {
	r.t.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.t, err)
	var warnings []api.Warning
	p, stored, err := command.Prepare(command.WithRoot(api.CollectWarnings(ctx, &warnings), needsRoot(kind)), r.kind(h, kind), doc)
	if err != nil {
		return nil, err
	}
	r.asked++
	return &work{r: r, h: h, kind: kind, warnings: warnings, c: command.Command{
		Key: fmt.Sprint(h.Name, "-", 6+r.asked), ID: 7, Kind: kind, Args: doc, Plan: stored, Targets: p.Targets, Origin: h.Name, Executor: h.Name,
		State: model.StateBackend,
	}}, nil
}

func (r *rig) mustAsk(h *Host, kind string, args any) *work {
	r.t.Helper()
	w, err := r.ask(h, kind, args)
	require.NoError(r.t, err)
	return w
}

// end takes the command to its end.
func (w *work) end() command.Verdict {
	w.r.t.Helper()
	deadline := time.Now().Add(patience)
	for {
		v, s := w.once()
		if v.Outcome == command.Done || v.Outcome == command.NotDone {
			w.r.kill.arm(0, "", false) // what is looked at afterwards is not the command's
			if w.r.kill.isDead() {
				w.die()
				continue
			}
			return v
		}
		require.True(w.r.t, time.Now().Before(deadline), "no end: %+v, %+v", s, v)
		if w.tick != nil {
			w.tick(s)
		}
		time.Sleep(time.Millisecond)
	}
}

// tries calls what the framework would for so many times.
func (w *work) tries(n int) (v command.Verdict) {
	for range n {
		var s command.Status
		if v, s = w.once(); w.tick != nil {
			w.tick(s)
		}
	}
	return v
}

// once calls what the framework would call next. An error of a method is a verdict that
// nothing is decided yet.
func (w *work) once() (v command.Verdict, s command.Status) {
	defer func() {
		if p := recover(); p != nil {
			if p != any(errKilled) {
				panic(p)
			}
			v = command.Verdict{Outcome: command.NotYet, Reason: "killed"}
			w.die()
		}
	}()
	k := w.r.kind(w.h, w.kind)
	ctx := api.CollectWarnings(ctx, &w.warnings)
	var began error
	if !w.begun {
		w.begun = true
		began = k.Start(ctx, w.command())
	}
	s, err := k.Status(ctx, w.command())
	if err == nil && (s.Where == command.Ended || s.Where == command.Gone) {
		s.Began = began
		v, err = k.Finish(ctx, w.command(), s)
		w.result, v.Answer, v.Reason = v.Answer, nil, api.JoinWarnings(v.Reason, w.warnings)
	}
	if tender, ok := k.(command.Tender); ok && err == nil && s.Where == command.Running {
		err = tender.Tend(ctx, w.command(), s)
	}
	if err != nil {
		v = command.Verdict{Outcome: command.NotYet, Reason: err.Error()}
	}
	return v, s
}

func (w *work) command() command.Command {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.c
}

func (w *work) die() {
	w.h.StopDaemon()
	w.r.kill.revive()
	if w.restart != nil {
		w.restart()
		return
	}
	w.h.StartDaemon()
}

// cancel asks it to end.
func (w *work) cancel(why string) {
	w.r.t.Helper()
	w.mu.Lock()
	w.c.Cancelled = why
	w.mu.Unlock()
	defer func() {
		if p := recover(); p != nil && p != any(errKilled) {
			panic(p)
		} else if p != nil {
			w.die()
		}
	}()
	_ = w.r.kind(w.h, w.kind).Cancel(ctx, w.command())
}

// eachCrash runs a story with the daemon of host a killed before and after each point. A first run counts the points, and
// a sample is spread evenly over them. The function before runs without a crash.
func eachCrash(t *testing.T, before func(*rig), story func(*testing.T, *rig)) {
	t.Helper()
	run := func(at int, after bool) (points int) {
		t.Run(fmt.Sprintf("%d after=%v", at, after), func(t *testing.T) {
			r := newRig(t)
			r.mortal()
			before(r)
			r.kill.arm(at, "", after)
			defer func() {
				r.kill.arm(0, "", false)
				if points = r.kill.passed; t.Failed() {
					t.Logf("killed at: %s", r.kill.hit)
				}
			}()
			story(t, r)
		})
		return points
	}
	const never = 9999
	crashes := 2 * run(never, false)
	require.Greater(t, crashes, 2, "the story has no crash points")
	runs := crashes
	if suite.Sampled(t) {
		runs = max(3, crashes/20)
	}
	for i := 0; i < runs && !t.Failed(); i++ {
		n := (2*i + 1) * crashes / (2 * runs)
		run(1+n/2, n%2 == 1)
	}
}

// released: no command holds anything on a host.
func (r *rig) released(h *Host) {
	r.t.Helper()
	require.Empty(r.t, h.Engine().Holding(), "commands with holds on %s", h.Name)
}

// locks and device of a volume on a host, as LVM has them.
func (r *rig) state(h *Host, name string) string {
	r.t.Helper()
	v, err := h.Engine().Lookup(ctx, name)
	require.NoError(r.t, err)
	a, err := h.Engine().StateOf(ctx, v)
	require.NoError(r.t, err)
	return a.String()
}

func (m mortalEngine) RemoveIdle(ctx context.Context, w activation.Work, v model.Volume) (bool, error) {
	return guarded(m.k, "RemoveIdle", func() (bool, error) { return m.Engine.RemoveIdle(ctx, w, v) })
}

func needsRoot(kind string) bool {
	return slices.ContainsFunc(all.Types(deps.Deps{}), func(t deps.Type) bool { return t.Name == kind && !t.Access.Members })
}
