// Package jobtest provides fakes of systemd. Processes runs units as real processes that outlive
// their parent.
package jobtest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/wait"
	"virtlvm/internal/command/shared/job"
)

// Processes implements job.Units on a directory: another Processes on the same directory,
// also in another process, knows the same units.
type Processes struct {
	Dir string
	// Env is added to the environment of units.
	Env []string
}

// supervisor imitates systemd: it survives signals, waits for the unit and records its exit code.
const supervisor = `
dir=$1; shift
exec 8>>"$dir/running"
flock -n 8 || exit 99
trap : TERM INT HUP
echo $$ >"$dir/pid.new"; mv "$dir/pid.new" "$dir/pid"
"$@" 8>&-
echo "$? $(date +%s)" >"$dir/exit.new"
mv "$dir/exit.new" "$dir/exit"
`

func (p Processes) dir(name string) string { return filepath.Join(p.Dir, name) }

// Start implements job.Units.
func (p Processes) Start(ctx context.Context, u job.Unit) error {
	err := os.MkdirAll(p.Dir, 0o700)
	if err == nil {
		err = os.Mkdir(p.dir(u.Name), 0o700)
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	cmd := &exec.Cmd{
		Path: "/bin/sh", Args: append([]string{"sh", "-c", supervisor, "sh", p.dir(u.Name)}, u.Argv...),
		Env: slices.Concat(u.Env, p.Env), Dir: "/", SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() //nolint:errcheck // it only reaps the child
	for {
		if _, err := p.pid(u.Name); err == nil {
			return nil
		}
		if !wait.Sleep(ctx, time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (p Processes) pid(name string) (int, error) {
	text, err := os.ReadFile(filepath.Join(p.dir(name), "pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// State implements job.Units.
func (p Processes) State(_ context.Context, name string) (job.UnitState, error) {
	dir := p.dir(name)
	// Check the lock first: the exit code is written while it is held.
	running, err := locked(filepath.Join(dir, "running"))
	if errors.Is(err, fs.ErrNotExist) {
		return job.UnitState{}, nil
	}
	if running || err != nil {
		return job.UnitState{Loaded: true, Running: true}, err
	}
	text, err := os.ReadFile(filepath.Join(dir, "exit"))
	words := strings.Fields(string(text))
	if err != nil || len(words) != 2 {
		return job.UnitState{Loaded: true, Code: -1, Signal: syscall.SIGKILL, Result: "signal"}, nil
	}
	code, _ := strconv.Atoi(words[0])           //nolint:errcheck // the wrapper writes numbers
	at, _ := strconv.ParseInt(words[1], 10, 64) //nolint:errcheck // the wrapper writes numbers
	return job.UnitState{Loaded: true, Code: code, Ended: time.Unix(at, 0), Result: "exit-code"}, nil
}

func locked(path string) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	err = unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return true, nil
	}
	return false, err
}

// Stop implements job.Units.
func (p Processes) Stop(_ context.Context, name string) error {
	if _, err := os.Stat(p.dir(name)); err != nil {
		return nil //nolint:nilerr // no such unit
	}
	return p.signal(name, syscall.SIGTERM)
}

// signal reaches every process of the unit, as its control group does.
func (p Processes) signal(name string, sig syscall.Signal) error {
	running, err := locked(filepath.Join(p.dir(name), "running"))
	if err != nil || !running {
		return err
	}
	pid, err := p.pid(name)
	if err != nil {
		return err
	}
	if err := unix.Kill(-pid, sig); err != nil && !errors.Is(err, unix.ESRCH) {
		return err
	}
	return nil
}

// Forget implements job.Units.
func (p Processes) Forget(ctx context.Context, name string) error {
	switch u, err := p.State(ctx, name); {
	case err != nil:
		return err
	case u.Running:
		return fmt.Errorf("%s is still running", name)
	}
	return os.RemoveAll(p.dir(name))
}

// Kill kills all processes of a unit, like the OOM killer.
func (p Processes) Kill(name string) error { return p.signal(name, syscall.SIGKILL) }

// Lose forgets every unit, as a reboot does; their processes are killed.
func (p Processes) Lose() error {
	entries, err := os.ReadDir(p.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		err = errors.Join(err, p.Kill(e.Name()))
	}
	return errors.Join(err, os.RemoveAll(p.Dir))
}
