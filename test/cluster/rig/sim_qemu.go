package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
)

// qemuHost does the work of QEMU with the real tools, on any disk of any guest of a host.
type qemuHost struct {
	h *cluster.Host
	s *AdminSim
}

func (s *AdminSim) useQEMU(h *cluster.Host, d *deps.Deps) {
	q := qemuHost{h, s}
	d.Virt = qemuVirt{d.Virt.(mortalVirt), q}
	d.LUNs = pointLUNs{d.LUNs, q}
	d.Virsh, d.Dirs.Selftest = observingVirsh{virtOf{h, s.Rig}, s}, s.Dir+"/selftest-"+h.Name
	d.Images = qemuimg.Tool{Inspector: &domain.Inspector{Runner: q.tools()}, Runner: q.tools(), OpenVolume: q.openVolume}
	d.Files, d.FileDirs = q.files(), func() []string { return []string{s.Dir} }
}

// openVolume opens the file behind an active device.
func (q qemuHost) openVolume(path string) (*os.File, error) {
	if !strings.HasPrefix(path, "/dev/") {
		return nil, os.ErrInvalid
	}
	return os.OpenFile(q.h.Dir+path, os.O_WRONLY, 0)
}

func (q qemuHost) tools() *RealImages { return &RealImages{Rig: &Rig{T: q.s.T, A: q.h}} }

func (q qemuHost) files() *hostfile.FS {
	return &hostfile.FS{Receipts: q.h.Dir + "/files", Exec: q.exec, Timeout: cluster.Patience}
}

// step runs one step of a job.
func (q qemuHost) step(ctx context.Context, argv []string, stdout, stderr io.Writer) (code int) {
	ctx = q.s.Cluster.Traced(ctx)
	if argv[0] == "virsh" || argv[0] == "pvmove" {
		if err := q.s.Cluster.FaultOf(ctx, argv[0]+" job"); err != nil {
			fmt.Fprintln(stderr, "error:", err)
			return 1
		}
	}
	q.s.point(q.h, strings.Join(argv, " "), func() { code = q.exec(ctx, argv, stdout, stderr) })
	return code
}

func (q qemuHost) exec(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
	switch argv[0] {
	case "virtlvmd":
		return step.Host{
			Libvirt: failingSteps{qemuSteps{&stepLibvirt{r: q.s.Rig, h: q.h, job: ctx}, q}, q.s.Cluster},
			Devices: stepDevice{h: q.h, job: ctx}, Files: q.files(),
			Sleep: func(context.Context, time.Duration) bool { return true }, Stdout: stdout, Stderr: stderr, Secrets: virtOf{q.h, q.s.Rig},
		}.Run(ctx, argv[2:])
	case "qemu-img", "qemu-io":
		return q.tools().exec(argv, stdout, stderr)
	case "qemu-storage-daemon":
		return q.storageDaemon(ctx, argv, stderr)
	}
	return q.s.Program(q.h)(ctx, argv, stdout, stderr)
}

// storageDaemon runs until ctx ends. Its client sleeps between queries, and the bubble's clock would stand still
// while a goroutine waited for the process.
func (q qemuHost) storageDaemon(ctx context.Context, argv []string, stderr io.Writer) int {
	messages, err := os.CreateTemp(q.h.Dir, "storage-daemon")
	if !assert.NoError(q.s.T, err) {
		return 1
	}
	defer messages.Close()
	cmd := exec.Command(argv[0], onFiles(q.h, argv[1:])...)
	cmd.Stderr = messages
	if !assert.NoError(q.s.T, cmd.Start()) {
		return 1
	}
	ended := func() bool {
		var info unix.Siginfo
		return unix.Waitid(unix.P_PID, cmd.Process.Pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == nil && info.Signo != 0
	}
	pause := func() { _ = unix.Nanosleep(&unix.Timespec{Nsec: 300e3}, nil) } // in real time
	connected := func() bool {
		sockets, _ := os.ReadFile("/proc/net/unix")
		return strings.Count(string(sockets), strings.TrimPrefix(argv[len(argv)-3], "socket,id=qmp,path=")) > 1
	}
	for ctx.Err() == nil && !ended() && !connected() {
		pause()
	}
	for ctx.Err() == nil && !ended() {
		select {
		case <-ctx.Done():
		case <-time.After(5 * time.Millisecond):
			pause()
		}
	}
	for !ended() { // it can miss a signal, and meanwhile no timer of its client expires
		_ = cmd.Process.Signal(syscall.SIGTERM)
		pause()
	}
	_ = cmd.Wait()
	text, _ := os.ReadFile(messages.Name())
	_, _ = stderr.Write(text)
	return cmd.ProcessState.ExitCode()
}

// disk returns the disk of a running guest.
func (q qemuHost) disk(guest, target string) admin.Disk {
	doc, err := os.ReadFile(q.h.Virt.RunDir() + "/" + guest + ".xml")
	require.NoError(q.s.T, err)
	dom, err := admin.ParseDomain(string(doc))
	require.NoError(q.s.T, err)
	return *dom.Disk(target)
}

// layer returns an image with the path of the file behind it. A volume must be active.
func (q qemuHost) layer(path, format string) storage.Layer {
	l := storage.Layer{Volume: strings.TrimPrefix(path, "/dev/"), Image: api.Image{Path: path, Format: format}}
	var err error
	if strings.HasPrefix(path, "/dev/vg_") {
		l.Path, err = filepath.EvalSymlinks(q.h.Dir + path)
		require.NoError(q.s.T, err)
	}
	if format == storage.Qcow2 {
		l.Header, err = storage.ReadHeader(ctx, l.Path, format)
		require.NoError(q.s.T, err)
	}
	return l
}

func (q qemuHost) layers(guest, target string) (all []storage.Layer) {
	for _, l := range q.disk(guest, target).Layers {
		all = append(all, q.layer(l.Path(), l.Format))
	}
	return all
}

// capacity returns the size that a guest sees. QEMU does not notice by itself that a raw volume has grown.
func (q qemuHost) capacity(guest, target string) (int64, error) {
	top := q.disk(guest, target).Layers[0]
	if size, known := q.s.rawSizes.Load(top.Volume); known && top.Format == storage.Raw {
		return size.(int64), nil
	}
	return admin.State{Volumes: q.s.Volumes()}.Size(top)
}

// copyTo copies all data of a disk into an existing image.
func (q qemuHost) copyTo(guest, target, path, format string) {
	from, to := q.layers(guest, target), q.layer(path, format)
	if info, err := os.Stat(to.Path); err == nil && to.Path != path {
		defer q.s.Images.KeepSize(to.Path, info.Size())
	}
	QEMUTool(q.s.T, "qemu-img", "convert", "-n", "-O", format, qemuimg.ChainName(from[0], from[1:]), qemuimg.ChainName(to, nil))
}

// commit copies the layer at a depth into the next one, which the host must have locked exclusively.
func (q qemuHost) commit(guest string, layers []storage.Layer, depth int) {
	vg, lv, _ := strings.Cut(layers[depth+1].Volume, "/")
	assert.Equal(q.s.T, "ex", q.h.LVM.LockMode(vg, lv), "%s commits into %s/%s", guest, vg, lv)
	q.s.AsQEMU(layers[depth:], "qemu-img", "commit", "-d", "-t", "unsafe")
	if base := layers[depth+1]; depth > 0 {
		q.s.AsQEMU(layers[depth-1:depth], "qemu-img", "rebase", "-u", "-F", base.Format, "-b", "/dev/"+base.Volume)
	}
	q.s.carryBitmaps(layers[depth], layers[depth+1])
}

// commitAndPivot is `virsh blockcommit --active --shallow --pivot`.
func (q qemuHost) commitAndPivot(guest, target string) error {
	layers := q.layers(guest, target)
	err := q.h.Virt.BlockCommit(ctx, guest, target, 0)
	if err != nil && strings.Contains(err.Error(), "is part of a snapshot") { // commands must also cope with a host that allows it
		err = CommitWithoutGate(q.h, guest, target)
	}
	if err != nil {
		return err
	}
	time.Sleep(time.Second) // the daemon locks the base, or aborts the job
	if err := q.h.Virt.CatchUp(ctx, guest, target); err != nil {
		return err
	}
	q.commit(guest, layers, 0)
	return q.h.Virt.Pivot(ctx, guest, target)
}

// snapshot is `virsh snapshot-create-as --disk-only`.
func (q qemuHost) snapshot(guest, target, device string) error {
	size, err := q.capacity(guest, target)
	top := q.disk(guest, target).Layers[0]
	if err == nil {
		var stderr strings.Builder
		argv := []string{"qemu-img", "create", "-f", "qcow2", "-u", "-F", top.Format, "-b", top.Path(), device, fmt.Sprint(size)}
		require.Zero(q.s.T, q.exec(ctx, argv, io.Discard, &stderr), stderr.String())
		err = q.h.Virt.ExternalSnapshot(ctx, guest, target, device)
	}
	return err
}

func (q qemuHost) defineCheckpoint(uuid, target, name string) (bool, error) {
	if err := checkRunning(q.h, NameOf(q.h, uuid)); err != nil {
		return false, err
	}
	return slices.Contains(q.s.BitmapsIn(q.layers(NameOf(q.h, uuid), target)[0]), name), nil
}

func (q qemuHost) removeBitmap(uuid, target, name string) error {
	if err := checkRunning(q.h, NameOf(q.h, uuid)); err != nil {
		return err
	}
	for _, l := range q.layers(NameOf(q.h, uuid), target) {
		if slices.Contains(q.s.BitmapsIn(l), name) {
			q.editBitmap(l, name, "--remove")
		}
	}
	return nil
}

func (q qemuHost) editBitmap(l storage.Layer, name string, options ...string) {
	info, err := os.Stat(l.Path)
	require.NoError(q.s.T, err)
	q.s.EditBitmap(l, name, options...)
	q.s.Images.KeepSize(l.Path, info.Size())
}

// qemuVirt is libvirt for commands. Its block jobs complete when they are first queried.
type qemuVirt struct {
	mortalVirt
	q qemuHost
}

// checkRunning fails like libvirt for a stopped guest. A simultaneous command may have stopped it.
func checkRunning(h *cluster.Host, guest string) error {
	if active, err := h.Virt.Active(guest); !active {
		return cmp.Or(err, errors.New("domain is not running"))
	}
	return nil
}

// callRunning is call for what needs a running guest.
func (v qemuVirt) callRunning(uuid string, do func(guest string) error) error {
	return v.call(uuid, func(guest string) error {
		if err := checkRunning(v.h, guest); err != nil {
			return err
		}
		return do(guest)
	})
}

func (v qemuVirt) Capacity(_ context.Context, uuid, target string) (int64, error) {
	if _, err := os.Stat(v.h.Virt.RunDir() + "/" + NameOf(v.h, uuid) + ".xml"); err != nil {
		return 0, api.NewError(api.KindBadRequest, "the guest is not running")
	}
	return v.q.capacity(NameOf(v.h, uuid), target)
}

func (v qemuVirt) BlockResize(ctx context.Context, uuid, target string, size int64) error {
	return v.callRunning(uuid, func(guest string) error {
		layers := v.q.layers(guest, target)
		if layers[0].Format != storage.Qcow2 {
			v.q.s.rawSizes.Store(layers[0].Volume, size)
			return v.h.Virt.BlockResize(ctx, guest, target, size)
		}
		v.r.AsQEMU(layers, "qemu-io", "-t", "unsafe", "-c", fmt.Sprint("truncate ", size))
		return nil
	})
}

func (v qemuVirt) BlockJob(ctx context.Context, uuid, target string) (rpc.BlockJob, error) {
	if guest := NameOf(v.h, uuid); v.r.CompletePull(v.h, guest, target) != nil {
		_ = v.h.Virt.CatchUp(ctx, guest, target) // fails without a job
	}
	return v.mortalVirt.BlockJob(ctx, uuid, target)
}

func (v qemuVirt) BlockCopy(ctx context.Context, uuid, target, device, format string, _ int64, backing ...string) error {
	return v.callRunning(uuid, func(guest string) error {
		if v.q.disk(guest, target).Layers[0].Format != format { // otherwise the fake copies the bytes
			v.q.copyTo(guest, target, device, format)
		}
		return v.h.Virt.BlockCopy(ctx, guest, target, device, format, backing...)
	})
}

func (v qemuVirt) Pivot(ctx context.Context, uuid, target string) error {
	return v.call(uuid, func(guest string) error { return v.h.Virt.Pivot(ctx, guest, target) })
}

func (v qemuVirt) BlockCommit(ctx context.Context, uuid, target string, depth int) error {
	return v.callRunning(uuid, func(guest string) error {
		v.q.commit(guest, v.q.layers(guest, target), depth)
		return v.h.Virt.BlockCommit(ctx, guest, target, depth)
	})
}

func (v qemuVirt) SwitchToOverlays(ctx context.Context, uuid string, _ []string, overlays map[string]api.Image) error {
	return v.call(uuid, func(guest string) error {
		for _, target := range cluster.SortedKeys(overlays) {
			if err := v.h.Virt.ExternalSnapshot(ctx, guest, target, overlays[target].Path); err != nil {
				return err
			}
		}
		return nil
	})
}

func (v qemuVirt) DefineCheckpoint(_ context.Context, uuid, target, name string) (bool, error) {
	return v.q.defineCheckpoint(uuid, target, name)
}

func (v qemuVirt) RemoveBitmap(_ context.Context, uuid, target, name string, _ ...string) error {
	return v.q.removeBitmap(uuid, target, name)
}

// qemuSteps is libvirt for jobs.
type qemuSteps struct {
	*stepLibvirt
	q qemuHost
}

func (l qemuSteps) BeginBackup(_ context.Context, uuid, doc string) error {
	var backup libvirtxml.DomainBackup
	if err := backup.Unmarshal(doc); err != nil {
		return err
	}
	if err := checkRunning(l.h, NameOf(l.h, uuid)); err != nil {
		return err
	}
	if backup.Pull != nil {
		return l.export(uuid, backup.Pull)
	}
	for _, d := range backup.Push.Disks.Disks {
		l.q.copyTo(NameOf(l.h, uuid), d.Name, fakevirt.Path(d.Target), d.Driver.Type)
	}
	return nil
}

func (l qemuSteps) AddBitmap(_ context.Context, uuid, target, name string) error {
	if err := checkRunning(l.h, NameOf(l.h, uuid)); err != nil {
		return err
	}
	l.q.editBitmap(l.q.layers(NameOf(l.h, uuid), target)[0], name, "--add")
	return nil
}

func (l qemuSteps) CopyBitmap(_ context.Context, uuid, target, from, to string) error {
	if err := checkRunning(l.h, NameOf(l.h, uuid)); err != nil {
		return err
	}
	l.q.editBitmap(l.q.layers(NameOf(l.h, uuid), target)[0], to, "--merge", from)
	return nil
}

func (l qemuSteps) DefineCheckpoint(_ context.Context, uuid, target, name string) (bool, error) {
	return l.q.defineCheckpoint(uuid, target, name)
}

func (l qemuSteps) RemoveBitmap(_ context.Context, uuid, target, name string, _ ...string) error {
	return l.q.removeBitmap(uuid, target, name)
}

// LayersOn returns the chain of a disk of a guest on a host, top first.
func (s *AdminSim) LayersOn(h *cluster.Host, guest, target string) []storage.Layer {
	return qemuHost{h, s}.layers(guest, target)
}

// numberWriter stands in for the boot sector of the self-test's guest, and for the monitor of its thin volume. The guest
// writes whenever it is observed.
type numberWriter struct {
	mu   sync.Mutex
	last map[string]lastWrite // by UUID
	// Lose is a number whose write is acknowledged, but not made.
	Lose int
}

// lastWrite has the number that a guest has written last, the host of that QEMU, and the count of its writes.
type lastWrite struct {
	number, count int
	host          string
}

// observingVirsh adds suspend, resume and domblkstat to the virsh of a host.
type observingVirsh struct {
	virtOf
	s *AdminSim
}

func (v observingVirsh) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	switch {
	case slices.Contains(cmd.Args, "suspend"):
		return run.Result{}, v.h.Virt.Suspend(ctx, cmd.Args[4])
	case slices.Contains(cmd.Args, "resume"):
		time.Sleep(time.Minute) // on a slow host, reconciliation sees the paused guest first
		return run.Result{}, v.h.Virt.Resume(ctx, cmd.Args[4])
	case !slices.Contains(cmd.Args, "domblkstat"):
		return v.virtOf.Run(ctx, cmd)
	}
	h, guest, w := v.h, cmd.Args[4], &v.s.Writer
	if host, remote := strings.CutPrefix(cmd.Args[1], "qemu+ssh://"); remote {
		h = v.s.Cluster.Hosts[strings.TrimSuffix(host, "/system")]
	}
	status, err := os.ReadFile(filepath.Join(h.Virt.RunDir(), guest+".xml"))
	if err != nil || h.Daemon() == nil {
		return run.Result{}, fmt.Errorf("guest %s is not running on %s", guest, h.Name)
	}
	dom, err := admin.ParseDomain(string(status))
	require.NoError(v.s.T, err)
	w.mu.Lock()
	last := w.last[dom.UUID]
	if last.host != h.Name {
		last.count = 0
	}
	first := last.number + 1
	w.last[dom.UUID] = lastWrite{number: first + 1, count: last.count + 2, host: h.Name}
	out := fmt.Appendf(nil, "vda wr_req %d\n", last.count+2)
	w.mu.Unlock()

	if first == 1 {
		if _, err := h.Run("lvextend", "-L", "32M", dom.Disks[0].Layers[0].Volume); err != nil {
			return run.Result{}, err
		}
	}
	argv := []string{"qemu-io", "-t", "unsafe"}
	for n := first; n <= first+1; n++ {
		if n != w.Lose {
			argv = append(argv, "-c", fmt.Sprintf("write -P %d %d 1", n, 512*int(bits.RotateLeft16(uint16(n), 7))))
		}
	}
	v.s.AsQEMU(qemuHost{h, v.s}.layers(guest, "vda"), argv...)
	return run.Result{Stdout: out}, nil
}
