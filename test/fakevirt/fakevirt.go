// Package fakevirt is a fake libvirt of one host, for tests and the demo. It stores definitions, runs "QEMU" processes
// that open their disks, writes status files and calls the hook, with libvirt's order, arguments, XML and messages.
//
// A start follows qemuProcessStart in libvirt:
//
//	hook prepare    a failure ends the start
//	the backing chains are probed: "Cannot access storage file ..."
//	hook start      the XML now has the chains
//	QEMU is forked; status file: paused, "starting up", job async='start'
//	QEMU opens its disks
//	status file: running, "booted", still with the job
//	hook started    a failure kills the guest
//	status file without the job
//
// A stop, also after a failed start, follows qemuProcessStop:
//
//	QEMU is killed; status file: job type='destroy', unless a start or a migration stops it
//	hook stopped    the status file still exists, and names a dead process
//	the status file is removed
//	hook release REASON
//
// migrate.go describes the order of a live migration.
//
// All state is on disk, so that successive processes can work on the same host. Removing the directory of the status
// files simulates a power failure: until it returns, no hook is called and no guest changes. If a host shares its
// directory with a host of the fake SAN, the SAN sees QEMU's disks as open; see disks.go.
package fakevirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Options describes a host. Only Dir and Launcher are required.
type Options struct {
	// Name is the host name, which QEMU writes to its first disk.
	Name string
	// Dir contains the definitions in etc/libvirt/qemu, and the fake's own state.
	Dir string
	// RunDir holds the status files; default Dir/run/libvirt/qemu.
	RunDir string
	// Root is the prefix of disk paths and storage pool definitions. The default is Dir.
	Root string
	// Hook is called for every operation. If it is nil, no hook is installed.
	Hook HookFunc
	// LockDriver answers the lock driver. If it is nil, none is configured.
	LockDriver func(context.Context, LockCall) error
	// Launcher starts the QEMU processes.
	Launcher Launcher
	// IgnoredReboot behaves as if each guest had ignored a `virsh reboot` and stopped in another way. libvirt then
	// writes the status file before the `prepare` of the next start (qemuDomainSetFakeReboot).
	IgnoredReboot bool
	// Documents caches the XML of domains. It may be nil, or shared by hosts.
	Documents *Documents
	// OldQEMU simulates a QEMU before 4.0, which cannot drop the host's page cache of a disk.
	OldQEMU bool
	// Now supplies the start time of migrations. The default is time.Now.
	Now func() time.Time
	// Changed is called after each change of a status file. It may be nil.
	Changed func(Change)
	// Lock takes the named lock, which serializes the commands on one guest. The default is a file lock, which also
	// works between processes.
	Lock func(name string) (unlock func(), err error)
}

// Change is the new content of a status file.
type Change struct {
	Guest string
	UUID  string // empty if the file was removed
	State string // libvirt's name; empty if the file was removed
	Async string // such as "migration in"; empty without a job
	PID   int
	Disks int // number of disks
}

// Host is the libvirt of one host. Its methods may be called concurrently, also by several processes. Calls for one
// guest are serialized, like libvirt's jobs.
type Host struct {
	usesFlock bool // Options.Lock is the default

	o Options
	// migrations maps the UUID of each guest that migrates away to the context.CancelFunc that aborts it.
	migrations sync.Map
	// transferred contains the PID of each QEMU that has sent all its memory, and has not run since.
	transferred sync.Map
	lastJob     atomic.Int64 // see jobTime
	identified  sync.Map     // of identity, by path
	names       sync.Map     // the last known names of the guests, by UUID
	rejected    sync.Map     // see Reject
	unflushed   sync.Map     // by pulledImage
}

// New creates a host, or opens the one in Options.Dir.
func New(o Options) (*Host, error) {
	if o.Dir == "" || o.Launcher == nil {
		return nil, errors.New("cannot make a host without a folder and a launcher")
	}
	if o.RunDir == "" {
		o.RunDir = filepath.Join(o.Dir, "run/libvirt/qemu")
	}
	if o.Root == "" {
		o.Root = o.Dir
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	h := &Host{o: o}
	// QEMU runs in another working directory.
	for _, dir := range []*string{&h.o.Dir, &h.o.RunDir, &h.o.Root} {
		var err error
		if *dir, err = filepath.Abs(*dir); err != nil {
			return nil, fmt.Errorf("cannot make a host: %w", err)
		}
	}
	if h.o.Lock == nil {
		h.usesFlock = true
		h.o.Lock = func(name string) (func(), error) { return lockFile(filepath.Join(h.locks(), name)) }
	}
	for _, dir := range []string{h.definitions(), h.locks(), h.o.RunDir} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, fmt.Errorf("cannot make a host: %w", err)
		}
	}
	return h, nil
}

// RunDir returns the directory of the status files.
func (h *Host) RunDir() string { return h.o.RunDir }

func (h *Host) definitions() string { return filepath.Join(h.o.Dir, "etc/libvirt/qemu") }

func (h *Host) locks() string { return filepath.Join(h.o.Dir, "var/lib/fakevirt") }

// dead reports whether the host has lost its power.
func (h *Host) dead() bool {
	_, err := os.Stat(h.o.RunDir)
	return errors.Is(err, fs.ErrNotExist)
}

// Error is a failed command as virsh shows it.
type Error struct {
	What string // virsh's line, such as "Failed to start domain 'vm1'"; may be empty
	Why  string // libvirt's line
	err  error
}

// Error returns only libvirt's line.
func (e *Error) Error() string { return e.Why }

// Unwrap is the cause, such as ErrHostGone.
func (e *Error) Unwrap() error { return e.err }

// Virsh is what virsh prints on standard error, one or two lines.
func (e *Error) Virsh() string {
	lines := "error: " + e.Why + "\n"
	if e.What != "" {
		lines = "error: " + e.What + "\n" + lines
	}
	return lines
}

// failed wraps err as the error of a command. It returns nil for nil.
func failed(what string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{What: what, Why: err.Error(), err: err}
}

// validName is libvirt's rule for names that become files.
func validName(name string) error {
	if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\n\x00") {
		return fmt.Errorf("XML error: invalid domain name %q", name)
	}
	return nil
}

// withGuest runs fn while no other command works on the guest.
func (h *Host) withGuest(ctx context.Context, name string, fn func() error) error {
	if err := validName(name); err != nil {
		return err
	}
	unlock, err := h.o.Lock(name + ".lock")
	if err != nil {
		return err
	}
	defer unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	return fn()
}

// lockFile takes a lock that excludes both processes and goroutines.
func lockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot lock: %w", err)
	}
	for {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("cannot lock: %w", err)
	}
	return func() { _ = f.Close() }, nil
}

// nextID is libvirt's number for the next guest that starts.
func (h *Host) nextID() (int, error) {
	const name = "next-id"
	path := filepath.Join(h.locks(), name)
	unlock, err := h.o.Lock(name)
	if err != nil {
		return 0, err
	}
	defer unlock()
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	last, _ := strconv.Atoi(string(data)) // 0 in a new file
	return last + 1, os.WriteFile(path, []byte(strconv.Itoa(last+1)), 0o600)
}

// writeFile replaces a file as libvirt does, by renaming NAME.new.
func writeFile(path string, data []byte) error {
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		return err
	}
	// The daemon compares this time with its own clock, which in a simulation is not that of the file system.
	if err := os.Chtimes(path+".new", time.Time{}, time.Now()); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
