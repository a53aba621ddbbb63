// Package watchdog refuses guests on a host whose sanlock runs without a watchdog that nobody has decided to do without.
//
// If its watchdog is enabled, sanlock itself joins no lockspace without one. However, Debian 12 disables it by default.
package watchdog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
)

// trusted is how long a passed check spares further starts the query of sanlock.
const trusted = 90 * time.Second

var setting = regexp.MustCompile(`(?m)^use_watchdog[ \t]*=[ \t]*(\d+)`)

// RequireIfNew turns the rule on unless the host has a journal already. An upgrade must not keep guests from starting.
func RequireIfNew(stateDir, journal string) error {
	if _, err := os.Stat(journal); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.Write(model.FileWatchdogRequired.Path(stateDir), nil, 0o600)
}

// Rule decides whether guests may start with volumes that sanlock protects.
type Rule struct {
	Root, StateDir string
	Sanlock        func(context.Context) (lease.Daemon, error)
	Uptime         func() time.Duration
	// InTime refuses a watchdog that fires too late. It is nil on simulated hosts, which have no devices.
	InTime func(context.Context, lease.Daemon) error

	mu          sync.Mutex
	passedUntil time.Duration // uptime
}

// Check returns the refusal of a start, if any.
func (r *Rule) Check(ctx context.Context) error {
	if r.passed() {
		return nil
	}
	if waived, err := r.waived(); waived || err != nil {
		return err
	}
	sanlock, err := r.Sanlock(ctx)
	if err != nil || !sanlock.Running { // without sanlock, no lock is granted
		return err
	}
	if !sanlock.UseWatchdog {
		return api.NewError(api.KindUnsupported, "sanlock runs without a watchdog, so this host could keep writing after it has lost its "+
			"locks; run 'vgchange --lockstop' and 'virtlvm setup' or, to accept that, set 'use_watchdog = 0' in /etc/sanlock/sanlock.conf")
	}
	if r.InTime != nil {
		if err := r.InTime(ctx, sanlock); err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passedUntil = r.Uptime() + trusted
	return nil
}

func (r *Rule) passed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Uptime() < r.passedUntil
}

// waived reports whether the installation predates the rule, or sanlock.conf disables the watchdog.
func (r *Rule) waived() (bool, error) {
	if _, err := os.Stat(model.FileWatchdogRequired.Path(r.StateDir)); errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	conf, err := os.ReadFile(r.Root + "/etc/sanlock/sanlock.conf")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("cannot read sanlock's watchdog setting: %w", err)
	}
	all := setting.FindAllSubmatch(conf, -1)
	return len(all) > 0 && string(all[len(all)-1][1]) == "0", nil
}
