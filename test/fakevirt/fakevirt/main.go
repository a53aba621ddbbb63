// Command fakevirt combines a fake virsh and libvirtd, for the demo and tests. See package fakevirt.
//
//	fakevirt [FLAGS] define FILE | start NAME | destroy NAME | shutdown NAME | crash NAME
//	                 | suspend NAME | resume NAME | reconnect | list | serve
//	                 | migrate [OPTIONS] NAME DESTINATION
//
// Every flag can be given as an environment variable, such as FAKEVIRT_DIR. Variables that start with VIRTLVM_HOOK_ are
// passed on to the hook. A guest that nobody ends exits after FAKEVIRT_LIFE, by default 1h.
//
// serve answers the RPC calls that define, start and query a guest, until it is terminated. If the host's root has a
// proc directory, each QEMU gets links there to its files in /proc.
//
// migrate takes the options of virsh. DESTINATION is a URI such as qemu+ssh://HOST/system. The file HOST in the
// directory FAKEVIRT_PEERS contains that host's environment, as NAME=VALUE lines. If FAKEVIRT_STEP is set, that program
// runs after each step, with the step's name. Its exit code 1 aborts the migration, and 2 simulates a power failure.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"virtlvm/test/fakevirt"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "qemu" {
		os.Exit(fakevirt.QEMUMain(os.Args[2:]))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Environ(), os.Stdout, os.Stderr))
}

// run is the whole command; it returns virsh's exit code.
func run(ctx context.Context, args, environ []string, stdout, stderr io.Writer) int {
	c := &cli{stdout: stdout}
	var env map[string]string
	env, c.hookEnv = environment(environ)
	c.step = env["FAKEVIRT_STEP"]
	o := options(env)
	hook := env["FAKEVIRT_HOOK"]
	flags := flag.NewFlagSet("fakevirt", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&o.Dir, "dir", o.Dir, "the host's folder (FAKEVIRT_DIR)")
	flags.StringVar(&o.Root, "root", o.Root, "in front of disk paths; default: the folder (FAKEVIRT_ROOT)")
	flags.StringVar(&o.RunDir, "run", o.RunDir, "status files; default: run/libvirt/qemu in the folder (FAKEVIRT_RUN)")
	flags.StringVar(&o.Name, "host", o.Name, "the host's name (FAKEVIRT_HOST)")
	flags.StringVar(&hook, "hook", hook, "the hook; none: not called (FAKEVIRT_HOOK)")
	flags.StringVar(&c.peers, "peers", env["FAKEVIRT_PEERS"], "folder of the other hosts' environments (FAKEVIRT_PEERS)")
	flags.String("c", "", "connection URI; ignored")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	c.options = o
	var err error
	if c.host, err = newHost(o, hook, env["FAKEVIRT_LIFE"], c.hookEnv); err != nil {
		_, _ = fmt.Fprintln(stderr, "error:", err)
		return 2
	}
	err = c.command(ctx, flags.Args())
	var virsh *fakevirt.Error
	switch {
	case errors.As(err, &virsh):
		_, _ = io.WriteString(stderr, virsh.Virsh()+"\n")
		return 1
	case err != nil:
		_, _ = fmt.Fprintln(stderr, "error:", err)
		return 2
	}
	return 0
}

// environment sorts variables by name and picks those for the hook.
func environment(environ []string) (env map[string]string, hook []string) {
	env = map[string]string{}
	for _, e := range environ {
		name, value, _ := strings.Cut(e, "=")
		env[name] = value
		if strings.HasPrefix(name, "VIRTLVM_HOOK_") {
			hook = append(hook, e)
		}
	}
	return env, hook
}

func options(env map[string]string) fakevirt.Options {
	return fakevirt.Options{
		Dir: env["FAKEVIRT_DIR"], Root: env["FAKEVIRT_ROOT"], RunDir: env["FAKEVIRT_RUN"], Name: env["FAKEVIRT_HOST"],
	}
}

func newHost(o fakevirt.Options, hook, life string, hookEnv []string) (*fakevirt.Host, error) {
	limit, err := time.ParseDuration(cmp.Or(life, "0"))
	if err != nil {
		return nil, fmt.Errorf("invalid FAKEVIRT_LIFE: %w", err)
	}
	o.Launcher = linkedProcesses{fakevirt.Processes{Life: limit}}
	if hook != "" {
		o.Hook = fakevirt.ExecHook(hook, hookEnv...)
	}
	g, enabled, err := gateOf(o)
	if err != nil {
		return nil, err
	}
	if enabled {
		o.LockDriver = fakevirt.GateDriver(g)
	}
	return fakevirt.New(o)
}

// linkedProcesses shows each QEMU in the host's simulated /proc, if it has one.
type linkedProcesses struct{ fakevirt.Processes }

func (p linkedProcesses) Launch(spec fakevirt.Spec) (fakevirt.QEMU, error) {
	qemu, err := p.Processes.Launch(spec)
	if err != nil {
		return nil, err
	}
	err = linkProcess(spec.Root, strconv.Itoa(qemu.PID()))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
		return nil, errors.Join(err, p.End(qemu.PID(), spec.UUID, true))
	}
	return qemu, nil
}

// linkProcess links the files of a process, except that it gets a cgroup of its own, whose counters the web demo simulates.
func linkProcess(root, pid string) error {
	dir := filepath.Join(root, "proc", pid)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	files, err := os.ReadDir("/proc/" + pid)
	for _, file := range files {
		if file.Name() != "cgroup" {
			err = errors.Join(err, os.Symlink(filepath.Join("/proc", pid, file.Name()), filepath.Join(dir, file.Name())))
		}
	}
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "cgroup"), []byte("0::/"+pid+"/emulator\n"), 0o600))
}

// cli is one command on its host.
type cli struct {
	host    *fakevirt.Host
	options fakevirt.Options
	hookEnv []string
	peers   string // directory of the other hosts' environments
	step    string // program to run after each migration step, or ""
	stdout  io.Writer
}

// command runs one command, and prints what virsh would.
func (c *cli) command(ctx context.Context, args []string) error {
	host, stdout := c.host, c.stdout
	args = slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == "--domain" })
	words := map[string]struct {
		do  func(context.Context, string) error
		say string
	}{
		"start":    {host.Start, "Domain '%s' started\n\n"},
		"destroy":  {host.Destroy, "Domain '%s' destroyed\n\n"},
		"shutdown": {host.Shutdown, "Domain '%s' is being shutdown\n\n"},
		"crash":    {host.Crash, "Domain '%s' crashed\n\n"},
		"suspend":  {host.Suspend, "Domain '%s' suspended\n\n"},
		"resume":   {host.Resume, "Domain '%s' resumed\n\n"},
	}
	switch {
	case len(args) > 0 && args[0] == "migrate":
		return c.migrate(ctx, args[1:])
	case len(args) == 1 && args[0] == "list":
		return list(host, stdout)
	case len(args) == 1 && args[0] == "serve":
		return c.serve(ctx)
	case len(args) == 1 && args[0] == "reconnect":
		return host.Reconnect(ctx)
	case len(args) == 2 && args[0] == "define":
		xml, err := os.ReadFile(args[1])
		if err != nil {
			return &fakevirt.Error{Why: err.Error()}
		}
		name, err := host.Define(ctx, xml)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(stdout, "Domain '%s' defined from %s\n\n", name, args[1])
		return err
	case len(args) == 2 && words[args[0]].do != nil:
		if err := words[args[0]].do(ctx, c.nameOf(args[1])); err != nil {
			return err
		}
		_, err := fmt.Fprintf(stdout, words[args[0]].say, args[1])
		return err
	}
	return fmt.Errorf("unknown command %q; see -help", strings.Join(args, " "))
}

// nameOf returns the name of a guest that is given by name or UUID.
func (c *cli) nameOf(domain string) string {
	guests, _ := c.host.List() // the command itself reports the error
	if i := slices.IndexFunc(guests, func(g fakevirt.Guest) bool { return g.UUID == domain }); i >= 0 {
		return guests[i].Name
	}
	return domain
}

func list(host *fakevirt.Host, stdout io.Writer) error {
	guests, err := host.List()
	if err != nil {
		return err
	}
	width := len("Name")
	for _, g := range guests {
		width = max(width, len(g.Name))
	}
	_, err = fmt.Fprintf(stdout, " %-4s %-*s   State\n%s\n", "Id", width, "Name", strings.Repeat("-", width+19))
	for _, g := range guests {
		id := "-"
		if g.ID != 0 {
			id = fmt.Sprint(g.ID)
		}
		_, lineErr := fmt.Fprintf(stdout, " %-4s %-*s   %s\n", id, width, g.Name, g.State)
		err = errors.Join(err, lineErr)
	}
	_, lineErr := fmt.Fprintln(stdout)
	return errors.Join(err, lineErr)
}
