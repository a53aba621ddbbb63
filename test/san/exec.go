package san

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Exit codes of LVM and of the fake itself.
const (
	exitOK       = 0
	exitUsage    = 3 // LVM: the command line makes no sense
	exitFailed   = 5 // LVM: anything else
	exitMissing  = 127
	exitTerm     = 143 // ended by SIGTERM
	exitHostDown = 255 // as ssh reports it
)

// call is one run of a program.
type call struct {
	san   *SAN
	host  *Host
	ctx   context.Context
	boots int // of the host when the call began
	tool  string
	args  []string
	// implied are the options that a Runner appends; faults and waits do not match them.
	implied []string
	faults  []Fault
	state   *state // during update and view
	out     bytes.Buffer
	err     bytes.Buffer
	log     *reportLog // receives the output of warn and fail; if nil, stderr does
}

type tool func(*call) int

// tools are the programs by name.
func tools() map[string]tool {
	return map[string]tool{
		"lvchange": (*call).lvchange, "vgextend": (*call).vgextend,
		"vgchange": (*call).vgchange, "lvcreate": (*call).lvcreate,
		"lvremove": (*call).lvremove, "lvresize": (*call).lvresize, "lvextend": (*call).lvresize,
		"lvreduce": (*call).lvresize, "lvs": (*call).lvs, "vgs": (*call).vgs, "pvs": (*call).pvs, "lvmconfig": (*call).lvmconfig,
		"lvmlockctl": (*call).lvmlockctl, "sanlock": (*call).sanlock, "dmsetup": (*call).dmsetup,
		"qemu-img": (*call).qemuImg, "blkdiscard": (*call).discard,
	}
}

// Tools are the names of the programs that Exec knows.
func Tools() []string {
	names := []string{"prlimit", "lvm"}
	for name := range tools() {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// Exec runs a program on the host, and returns its exit code. argv[0] may be a path. The end of ctx is a SIGTERM for
// the program.
func (h *Host) Exec(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
	return h.exec(ctx, argv, nil, stdout, stderr)
}

func (h *Host) exec(ctx context.Context, argv, implied []string, stdout, stderr io.Writer) int {
	c := &call{san: h.san, host: h, ctx: ctx, implied: implied}
	code := c.run(argv)
	// A write fails only if the reader has gone.
	_, _ = stdout.Write(c.out.Bytes())
	_, _ = stderr.Write(c.err.Bytes())
	return code
}

func (c *call) run(argv []string) int {
	wrapped := len(argv) > 0 && filepath.Base(argv[0]) == "prlimit"
	if argv = unwrap(argv); len(argv) == 0 {
		return exitMissing
	}
	c.tool, c.args = filepath.Base(argv[0]), argv[1:]
	fn := c.san.tools()[c.tool]
	faulty, err := c.begin()
	if err != nil {
		return c.broken(err)
	}
	if faulty {
		if c.faults, err = c.san.hits(c.host.name, append([]string{c.tool}, c.args...)); err != nil {
			return c.broken(err)
		}
	}
	if fn == nil || c.fault(FaultMissing, "") != nil {
		if wrapped {
			fmt.Fprintf(&c.err, "prlimit: failed to execute %s: No such file or directory\n", c.tool)
		} else {
			fmt.Fprintf(&c.err, "%s: command not found\n", c.tool)
		}
		return exitMissing
	}
	return c.withFaults(fn)
}

// begin checks that the host is up, and collects the faults that are armed for the call.
func (c *call) begin() (faulty bool, err error) {
	err = c.san.view(func(st *state) error {
		hs := st.Hosts[c.host.name]
		if hs.Down {
			return errHostDown
		}
		c.boots = hs.Boots
		argv := append([]string{c.tool}, c.args...)
		faulty = slices.ContainsFunc(st.Faults, func(f *Fault) bool { return f.matches(c.host.name, argv) })
		return nil
	})
	return faulty, err
}

// unwrap removes the wrappers `prlimit --as=N` and `lvm` from a command line.
func unwrap(argv []string) []string {
	for len(argv) > 0 {
		switch filepath.Base(argv[0]) {
		case "prlimit":
			argv = argv[1:]
			for len(argv) > 0 && strings.HasPrefix(argv[0], "-") {
				argv = argv[1:]
			}
		case "lvm":
			argv = argv[1:]
		default:
			return argv
		}
	}
	return nil
}

// wait sleeps for the scaled duration of the real program.
func (c *call) wait(d time.Duration) {
	if c.san.Wait != nil {
		c.san.Wait(c.ctx, c.host.name, append([]string{c.tool}, c.args...), d)
		return
	}
	if d = time.Duration(float64(d) * c.san.DelayScale); d <= 0 {
		return
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-c.ctx.Done():
	}
}

var errHostDown = errors.New("host is down")

// update and view access the state, but fail if the host has crashed or rebooted since the call began.
func (c *call) update(fn func(*state, *hostState) error) error {
	return c.san.update(func(st *state) error {
		hs, err := c.still(st)
		if err != nil {
			return err
		}
		return fn(st, hs)
	})
}

func (c *call) view(fn func(*state, *hostState) error) error {
	return c.san.view(func(st *state) error {
		hs, err := c.still(st)
		if err != nil {
			return err
		}
		return fn(st, hs)
	})
}

func (c *call) still(st *state) (*hostState, error) {
	hs := st.Hosts[c.host.name]
	if hs.Down || hs.Boots != c.boots {
		return nil, errHostDown
	}
	c.state = st
	return hs, nil
}

// broken reports a failure of the fake itself, or of the host.
func (c *call) broken(err error) int {
	if errors.Is(err, errHostDown) {
		return c.hostDown()
	}
	fmt.Fprintf(&c.err, "sanfake: %v\n", err)
	return 70
}

func (c *call) hostDown() int {
	c.out.Reset()
	c.err.Reset()
	fmt.Fprintf(&c.err, "host %s is down\n", c.host.name)
	return exitHostDown
}

// say and warn print as LVM does, indented by two spaces.
func (c *call) say(format string, a ...any) { fmt.Fprintf(&c.out, "  "+format+"\n", a...) }

func (c *call) warn(format string, a ...any) {
	if c.log != nil {
		c.log.add("warn", fmt.Sprintf(format, a...))
		return
	}
	fmt.Fprintf(&c.err, "  "+format+"\n", a...)
}

// fail is warn for messages that LVM logs as errors. Only a JSON report distinguishes the two.
func (c *call) fail(format string, a ...any) {
	if c.log != nil {
		c.log.add("error", fmt.Sprintf(format, a...))
		return
	}
	c.warn(format, a...)
}

func orDefault(s, def string) string {
	if s == "" {
		return def
	}
	return s
}
