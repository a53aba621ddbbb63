// Package hook implements the libvirt hook: it sends the call to virtlvmd and waits for the verdict.
//
// libvirt waits for a hook indefinitely and blocks other operations on the guest meanwhile, so
// api.HookSettings limits every wait. The effect of a failure depends on the operation:
//
//   - prepare, start, started, migrate, restore and attach fail closed, with a one-line remedy
//     on standard error.
//   - reconnect, stopped, release and unknown operations always exit with 0, because libvirt kills
//     a running guest if reconnect fails. Undelivered events are spooled.
//
// Standard output is used only for domain XML that virtlvmd changed during migrate or restore.
//
// Tests and the demo override paths with environment variables; see System. This is safe because
// libvirt passes only LC_ALL, PATH, HOME, USER, LOGNAME, TMPDIR, LD_PRELOAD and LD_LIBRARY_PATH
// (virCommandAddEnvPassCommon).
//
// libvirt runs the hook five times per guest lifecycle, so the fast path uses direct system calls
// and no goroutines. See decision 13.
package hook

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/journal/spool"
)

// Exit codes.
const (
	exitAllow  = 0
	exitRefuse = 1
	exitUsage  = 2
)

// breakGlassPatience is the timeout for notifying virtlvmd of a bypassed call.
const breakGlassPatience = 2 * time.Second

// unheeded delays the signal handler, which costs a thread, for calls that can be refused. Until then a
// signal terminates the process, which libvirt also treats as a refusal.
const unheeded = 20 * time.Millisecond

// Env is the process environment of a hook call.
type Env struct {
	Args   []string // without the program's name
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	Paths  Paths
	Parent int // pid of the process that ran the hook
	// Exit terminates the process when an operation blocks. It does not return.
	Exit func(code int)
	// Abort replaces Exit if printing the outcome also blocks.
	Abort func(code int)
	// Signals subscribes to termination signals.
	Signals func(chan<- os.Signal)
}

// Paths are the files and directories that the hook uses.
type Paths struct {
	Socket     string // virtlvmd's socket
	Spool      string // directory for undelivered events
	Settings   string // api.HookSettings as JSON; may be missing
	BreakGlass string // if it exists, every operation is allowed
	Proc       string // the proc file system
}

// System returns the environment of this process. VIRTLVM_HOOK_SOCKET, VIRTLVM_HOOK_SPOOL,
// VIRTLVM_HOOK_SETTINGS and VIRTLVM_HOOK_BREAK_GLASS override the default paths.
func System() Env {
	place := func(variable, otherwise string) string {
		if v := os.Getenv(variable); v != "" {
			return v
		}
		return otherwise
	}
	return Env{
		Args:   os.Args[1:],
		Stdin:  fd(syscall.Stdin),
		Stdout: fd(syscall.Stdout),
		Stderr: fd(syscall.Stderr),
		Paths: Paths{
			Socket:     place("VIRTLVM_HOOK_SOCKET", api.SocketPath),
			Spool:      place("VIRTLVM_HOOK_SPOOL", api.SpoolDir),
			Settings:   place("VIRTLVM_HOOK_SETTINGS", api.HookSettingsPath),
			BreakGlass: place("VIRTLVM_HOOK_BREAK_GLASS", api.BreakGlassPath),
			Proc:       "/proc",
		},
		Parent: os.Getppid(),
		Exit:   os.Exit,
		Abort:  os.Exit,
		Signals: func(c chan<- os.Signal) {
			signal.Notify(c, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
		},
	}
}

// Run handles one hook call and returns the exit code: 0 to allow, 1 to refuse, or 2 if there are no
// arguments (libvirt always passes four). If an operation blocks past the deadline, Run exits the
// process. A signal has the same effect as the deadline.
func Run(env Env) int {
	if len(env.Args) == 0 {
		fmt.Fprintln(env.Stderr, "usage: qemu GUEST OPERATION SUBOPERATION EXTRA <DOMAIN-XML; run by libvirt, see virtlvmd(8)")
		return exitUsage
	}
	r := &run{env: env, held: exitAllow, call: api.HookCall{Stamp: stamp(env.Paths.Proc, env.Parent)}}
	r.call.Guest, r.call.Op, r.call.SubOp, r.call.Extra = fourArgs(env.Args)
	if api.Verdicting(r.call.Op) {
		r.held = exitRefuse
	}
	// Apply the default deadline while reading the settings, because their file system may hang.
	r.watchdog = newWatchdog(env.Abort, r.held)
	defer r.watchdog.stop()
	r.setDeadline()

	defer r.stop()
	o, err := r.guarded(r.decide)
	if !r.ended.CompareAndSwap(false, true) {
		select {} // cut is about to end the process
	}
	if err != nil {
		o = r.failed(err)
	}
	return o.emit(env, r.held)
}

// run is one call.
type run struct {
	env      Env
	call     api.HookCall
	held     int           // exit code after an internal error
	patience time.Duration // from the start to the deadline
	maxWait  time.Duration // how far heartbeats can extend the call
	began    time.Time
	deadline time.Time // before any heartbeat
	watchdog *watchdog
	timers   []*time.Timer

	fail  func(error) outcome // the outcome if there is no response
	ended atomic.Bool         // the outcome has been decided

	mu    sync.Mutex
	xml   []byte // the domain XML received so far
	whole bool
}

// outcome is the hook's exit code and output.
type outcome struct {
	code   int
	line   string // for standard error, at most one line
	stdout []byte
}

// guarded converts a panic into the safe outcome for the operation.
func (r *run) guarded(do func() (outcome, error)) (o outcome, err error) {
	defer func() {
		if p := recover(); p != nil {
			o = outcome{code: r.watchdog.expiry(), line: fmt.Sprintf("internal hook error during %s of %s (%v); please report this",
				label(r.call.Op), label(r.call.Guest), p)}
		}
	}()
	return do()
}

// failed is the outcome of a call that has no answer.
func (r *run) failed(why error) outcome {
	o, _ := r.guarded(func() (outcome, error) { return r.fail(why), nil }) //nolint:errcheck // the function returns no error
	return o
}

// decide returns the outcome, or an error if there was no response. If it blocks, cut aborts the call.
func (r *run) decide() (outcome, error) {
	if !api.Verdicting(r.call.Op) {
		// Reserve time for writing the spool.
		r.fail = r.keep
		r.cutAt(r.before(2, 10*time.Second))
		r.heed()
		return r.tell()
	}
	if breakGlass(r.env.Paths.BreakGlass) {
		r.watchdog.onExpiry(exitAllow)
		r.fail = r.warn
		r.cutAt(earlier(r.before(10, time.Second), time.Now().Add(breakGlassPatience)))
		r.heed()
		return r.bypass()
	}
	r.fail = r.unanswered
	r.after(unheeded, r.heed)
	return r.ask(r.awaitVerdict())
}

// ask waits for the verdict on an operation that libvirt lets us refuse.
func (r *run) ask(wait supervision) (outcome, error) {
	if err := r.readXML(); err != nil {
		return r.refuse(err.Error()), nil
	}
	r.call.XML, r.call.UUID = r.xml, domainUUID(r.xml)
	verdict, err := post(r.env.Paths.Socket, r.call, wait)
	if brokenOff(err) {
		// systemd restarts virtlvmd immediately, and it resumes from its journal.
		verdict, err = post(r.env.Paths.Socket, r.call, wait)
	}
	if err != nil {
		return outcome{}, err
	}
	if !verdict.Allow {
		if oneLine(verdict.Message) == "" {
			return r.refuse("virtlvmd refused without a reason; see 'journalctl -u virtlvmd'"), nil
		}
		return outcome{code: exitRefuse, line: verdict.Message}, nil
	}
	o := outcome{code: exitAllow}
	if r.call.Op == api.OpMigrate || r.call.Op == api.OpRestore {
		o.stdout = verdict.XML
	}
	return o, nil
}

// unanswered refuses an operation without a verdict.
func (r *run) unanswered(err error) outcome {
	r.mu.Lock()
	whole := r.whole
	r.mu.Unlock()
	if !whole {
		return r.refuse("timed out reading the domain XML")
	}
	return r.refuse(r.explain(err))
}

// tell reports an event that has already happened. On error the caller spools it; the hook succeeds
// either way.
func (r *run) tell() (outcome, error) {
	_, err := post(r.env.Paths.Socket, r.event(), supervision{})
	return outcome{code: exitAllow}, err
}

// event reads the domain XML of an event. Only the UUID of an incomplete document is used.
func (r *run) event() api.HookCall {
	call := r.call
	if r.readXML() == nil {
		call.XML = r.xml
	}
	call.UUID = domainUUID(r.xml)
	return call
}

// keep spools an event that virtlvmd did not accept.
func (r *run) keep(err error) outcome {
	event := r.call
	r.mu.Lock()
	event.UUID = domainUUID(r.xml)
	r.mu.Unlock()
	if spoolErr := spool.Write(r.env.Paths.Spool, event); spoolErr != nil {
		return outcome{code: exitAllow, line: fmt.Sprintf(
			"the %s event of %s was not recorded: %s; %v; virtlvmd will detect the change by polling",
			label(event.Op), label(event.Guest), cause(err), spoolErr)}
	}
	return outcome{code: exitAllow}
}

// bypass allows the operation while break-glass is on.
func (r *run) bypass() (outcome, error) {
	call := r.event()
	call.Bypassed = true
	_, err := post(r.env.Paths.Socket, call, supervision{})
	return r.unprotected("virtlvmd was notified"), err
}

func (r *run) warn(err error) outcome {
	return r.unprotected("virtlvmd could not be notified: " + cause(err))
}

func (r *run) unprotected(told string) outcome {
	return outcome{code: exitAllow, line: fmt.Sprintf(
		"warning: %s of %s continues UNPROTECTED because %s exists (%s)",
		label(r.call.Op), label(r.call.Guest), r.env.Paths.BreakGlass, told)}
}

// fourArgs takes libvirt's four arguments; missing ones are "-", as libvirt writes them.
func fourArgs(args []string) (guest, op, subOp, extra string) {
	four := [4]string{"-", "-", "-", "-"}
	copy(four[:], args)
	return four[0], four[1], four[2], four[3]
}
