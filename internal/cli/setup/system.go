package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// commandTimeout allows for a lockspace start that waits for the previous lease of its host ID to expire.
const commandTimeout = 10 * time.Minute

func (h *Host) path(name string) string { return filepath.Join(h.Root, name) }

func (h *Host) lvm() *lvm.LVM { return lvm.New(h.Runner, h.path("/sys")) }

// leases returns a reader without a clock, which only liveness queries need.
func (h *Host) leases() *lease.Reader { return lease.New(h.Runner, h.path("/dev"), nil) }

func (h *Host) exists(name string) bool {
	_, err := os.Stat(h.path(name))
	return err == nil
}

// output runs a program. An error includes all of stderr, because LVM reports the cause first.
func (h *Host) output(ctx context.Context, argv ...string) (string, error) {
	res, err := h.Runner.Run(ctx, run.Cmd{Name: argv[0], Args: argv[1:], Timeout: commandTimeout})
	if exit, ok := errors.AsType[*run.ExitError](err); ok {
		err = fmt.Errorf("%s exited with status %d: %s", argv[0], exit.ExitCode, strings.TrimSuffix(api.OneLine(exit.Stderr), "."))
	}
	return string(res.Stdout), err
}

func (h *Host) run(ctx context.Context, argv ...string) error {
	_, err := h.output(ctx, argv...)
	return err
}

func (h *Host) sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-h.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// retry calls try until it succeeds, and returns the error of the last attempt.
func (h *Host) retry(ctx context.Context, attempts int, try func() error) error {
	for {
		err := try()
		if attempts--; err == nil || attempts == 0 {
			return err
		}
		if err := h.sleep(ctx, 2*time.Second); err != nil {
			return err
		}
	}
}

// program returns the path of an installed program, or "".
func (h *Host) program(name string) string {
	for _, dir := range []string{"/usr/bin/", "/usr/sbin/", "/bin/", "/sbin/", "/usr/local/bin/"} {
		if h.exists(dir + name) {
			return dir + name
		}
	}
	return ""
}

func (p *planner) checkPrograms(context.Context) error {
	var missing []string
	for program, pkg := range map[string]string{
		"lvm": "lvm2", "lvmlockd": "lvm2-lockd", "sanlock": "sanlock", "wipefs": "util-linux", "modprobe": "kmod", "virtlvm": "virtlvm",
	} {
		if p.program(program) == "" {
			missing = append(missing, pkg)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return api.Errorf(api.KindNotFound, "required packages are not installed; run '%s install %s'", p.installer(), strings.Join(missing, " "))
}

func (h *Host) installer() string {
	if h.program("apt") == "" && h.program("dnf") != "" {
		return "dnf"
	}
	return "apt"
}
