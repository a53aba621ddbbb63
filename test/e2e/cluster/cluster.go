package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

// lunFiles returns the sparse files of the shared LUNs. The first has the volume group of all scenarios.
func lunFiles() []string { return []string{"san.raw", "san2.raw"} }

// bootTime bounds the boot of a host up to ssh. Under emulation on a busy machine it
// takes one to two minutes.
const bootTime = 10 * time.Minute

// Options say where things are.
type Options struct {
	Image    string // directory created by image/build.sh
	Emulator string // the image whose QEMU emulates the hosts
	Dir      string // run directory: overlays, LUN, consoles, sockets; the caller removes it
	Scripts  string // the directory container, for container hosts; Dir must then contain the program sanfake
	Log      func(format string, args ...any)
	// Crashed is called when the kernel or the emulator of a host fails.
	Crashed func(error)

	Profile   Profile
	ThirdHost bool // adds kvm-c
	// site replaces "kvm" in the names of the hosts; see NewSite.
	site string
}

// Cluster is two or three KVM hosts on one SAN.
type Cluster struct {
	A, B    *Host
	C       *Host // nil without Options.ThirdHost
	Profile Profile
	opts    Options
	target  *child       // the iSCSI target, or nil
	network *frameSwitch // nil for two hosts, which have a direct link
}

func newCluster(opts Options) *Cluster {
	host := func(letter string, id int) *Host {
		name := cmp.Or(opts.site, "kvm") + "-" + letter
		m := &machine{
			name: name, id: id, image: opts.Image, emulator: opts.Emulator, scripts: opts.Scripts, dir: opts.Dir,
			svm: opts.Profile.SVM, uml: opts.Profile.UML, container: opts.Profile.Container, options: opts.Profile.kernelOptions(),
		}
		return &Host{Name: name, ID: id, profile: opts.Profile, log: opts.Log, crashed: opts.Crashed, machine: m}
	}
	c := &Cluster{A: host("a", 1), B: host("b", 2), Profile: opts.Profile, opts: opts}
	if opts.ThirdHost {
		c.C = host("c", 3)
	}
	return c
}

// Hosts returns all hosts, in the order of their IDs.
func (c *Cluster) Hosts() []*Host {
	if c.C == nil {
		return []*Host{c.A, c.B}
	}
	return []*Host{c.A, c.B, c.C}
}

// wire assigns the machines' ports and connects their network.
func (c *Cluster) wire() (err error) {
	if c.Profile.native() {
		return c.wireBridges()
	}
	if c.C != nil { // first, so that it takes none of the ports below
		if c.network, err = newSwitch(); err != nil {
			return err
		}
	}
	hosts := c.Hosts()
	tcp, err := freePorts("tcp", len(hosts))
	if err != nil {
		return err
	}
	udp, err := freePorts("udp", len(hosts))
	if err != nil {
		return err
	}
	for i, h := range hosts {
		h.machine.ssh, h.machine.net = tcp[i], udp[i]
		if c.network != nil {
			h.machine.peerNet = c.network.port()
		} else {
			h.machine.peerNet = udp[1-i]
		}
	}
	if c.network != nil {
		go c.network.forward(udp)
	}
	return nil
}

// Host is one KVM host.
type Host struct {
	Name string // "kvm-a", "kvm-b" or "kvm-c"
	ID   int    // sanlock host id

	// InstallLog is what dpkg printed when virtlvm was installed.
	InstallLog string

	attached bool // see Attach
	profile  Profile
	machine  *machine
	launch   *launcher
	qemu     *child                // QEMU, the User-Mode Linux kernel, or the parent of a container
	ssh      atomic.Pointer[child] // the kept connection; nil while there is none
	log      func(format string, args ...any)
	crashed  func(error)
}

// Start boots all hosts at once and waits for ssh on each. On an error nothing is left
// running.
func Start(ctx context.Context, opts Options) (*Cluster, error) {
	for _, file := range []string{"base.ext4", "vmlinuz", "initrd.img", "id_e2e"} {
		if _, err := os.Stat(filepath.Join(opts.Image, file)); err != nil {
			return nil, fmt.Errorf("no guest image: %w", err)
		}
	}
	// A unix socket's path has at most 107 bytes, and ssh adds 17 while it makes one.
	if len(opts.Dir) > 75 {
		return nil, fmt.Errorf("the path of the run directory is too long for sockets: %s", opts.Dir)
	}
	launch := newLauncher()
	accel := "none"
	if !opts.Profile.native() {
		accel = pickAccel(ctx, launch, opts.Image)
	}
	c := newCluster(opts)
	if err := c.createSAN(); err != nil {
		return nil, err
	}
	var target int
	if opts.Profile.ISCSI {
		var err error
		if target, err = c.startTarget(ctx, launch); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	for _, h := range c.Hosts() {
		h.launch, h.machine.accel, h.machine.target = launch, accel, target
	}
	if err := c.wire(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	opts.Log("booting %d hosts (accelerator %s)", len(c.Hosts()), accel)
	begin := time.Now()
	err := c.All(func(h *Host) error {
		if err := h.machine.createDisk(ctx); err != nil {
			return err
		}
		return h.Boot(ctx)
	})
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	opts.Log("all hosts are up after %.0f s", time.Since(begin).Seconds())
	return c, nil
}

func (c *Cluster) createSAN() error {
	sizes := []int64{4 << 30, 8 << 30} // the second holds the 1,000 volumes of the scale suite
	switch {
	case c.Profile.Container:
		return c.createFakeSAN()
	case c.Profile.ISCSI:
		sizes[0] = 8 << 30 // for leases of 8 MiB
	case c.Profile.UML:
		sizes[0] = 24 << 30 // for operating systems
	}
	for i, name := range lunFiles() {
		if err := makeLUN(filepath.Join(c.opts.Dir, name), sizes[i]); err != nil {
			return err
		}
	}
	return nil
}

func makeLUN(path string, size int64) error {
	f, err := os.Create(path)
	if err == nil {
		err = errors.Join(f.Truncate(size), f.Close())
	}
	if err != nil {
		return fmt.Errorf("cannot create a shared LUN: %w", err)
	}
	return nil
}

// Together does several things at the same time and waits for all of them.
func Together(do ...func() error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(do))
	for i, f := range do {
		wg.Go(func() { errs[i] = f() })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// All does something on all hosts at the same time.
func (c *Cluster) All(do func(h *Host) error) error {
	hosts := c.Hosts()
	each := make([]func() error, len(hosts))
	for i, h := range hosts {
		each[i] = func() error { return do(h) }
	}
	return Together(each...)
}

// Close ends all hosts at once, as a power cut would.
func (c *Cluster) Close() error {
	err := c.All((*Host).Kill)
	if c.network != nil {
		err = errors.Join(err, c.network.Close())
	}
	if c.target != nil {
		err = errors.Join(err, c.target.stop(time.Second))
	}
	return err
}

// Boot starts the host's machine and waits for ssh. The root disk is as the last run
// left it.
func (h *Host) Boot(ctx context.Context) error {
	if h.attached {
		return h.askHolder(ctx, "boot")
	}
	if h.qemu != nil && !h.qemu.ended() {
		return fmt.Errorf("%s is already running", h.Name)
	}
	log, err := os.OpenFile(h.machine.path("qemu.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("cannot start %s: %w", h.Name, err)
	}
	defer log.Close()
	cmd, printed := h.machine.command(), len(h.machine.console(0))
	cmd.Stdout, cmd.Stderr = log, log
	if h.qemu, err = h.launch.start(cmd); err != nil {
		return err
	}
	go func(process *child) {
		if err := h.machine.awaitCrash(process, printed); err != nil {
			h.crashed(fmt.Errorf("%s has died: %w", h.Name, err))
		}
	}(h.qemu)
	ctx, cancel := context.WithTimeout(ctx, bootTime)
	defer cancel()
	return h.connect(ctx)
}

// Kill cuts the host's power: its system gets no chance to do anything. Writes that it
// had seen complete stay, as on a disk without a volatile cache.
func (h *Host) Kill() error {
	if h.attached {
		return h.askHolder(context.Background(), "kill")
	}
	var errs []error
	if master := h.ssh.Swap(nil); master != nil {
		errs = append(errs, master.stop(2*time.Second))
	}
	switch {
	case h.qemu == nil || h.qemu.ended():
	case h.profile.native(): // it would shut down in order on SIGTERM
		errs = append(errs, h.qemu.kill())
	default:
		// "quit" ends the machine at once but closes the overlay in order; if the monitor
		// does not answer, the process is killed all the same.
		if err := qmpQuit(h.machine.path("qmp")); err != nil {
			h.log("%s: %v; killing QEMU", h.Name, err)
		} else {
			h.qemu.wait(5 * time.Second)
		}
		errs = append(errs, h.qemu.stop(2*time.Second))
	}
	if h.profile.Container {
		errs = append(errs, h.machine.powerOff())
	}
	// A stale control socket would make the next connection hang.
	if err := os.Remove(h.machine.path("ssh")); err != nil && !errors.Is(err, os.ErrNotExist) {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// GoDown runs a command that ends the host in order, such as "systemctl reboot", and waits
// until its machine has ended; it returns how long that took. The host does not come back
// by itself: see Boot.
func (h *Host) GoDown(ctx context.Context, command string) (time.Duration, error) {
	begin := time.Now()
	// The connection may end before the command's end is known.
	if r, err := h.Run(ctx, command); err == nil && r.Exit != 0 && r.Exit != 255 {
		return 0, fmt.Errorf("%q on %s: %s", command, h.Name, r.Output())
	}
	return h.Ended(ctx, begin)
}

// Ended waits until the host's machine has ended by itself; it returns the time since begin.
func (h *Host) Ended(ctx context.Context, begin time.Time) (time.Duration, error) {
	if h.attached {
		if err := h.askHolder(ctx, "ended"); err != nil {
			return 0, err
		}
		return time.Since(begin), nil
	}
	select {
	case <-h.qemu.done:
		return time.Since(begin), h.Kill() // what is left is the connection
	case <-ctx.Done():
		return 0, fmt.Errorf("%s does not go down: %w", h.Name, context.Cause(ctx))
	}
}

// Running reports whether commands can be run on the host: it has booted, and nobody has
// cut its power since.
func (h *Host) Running() bool {
	if h.attached {
		return h.askHolder(context.Background(), "running") == nil
	}
	master := h.ssh.Load()
	return master != nil && !master.ended()
}
