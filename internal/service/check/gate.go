package check

import (
	"context"
	"errors"
	"strings"
	"time"

	"virtlvm/internal/libvirt/lockdriver"
)

// Gate describes libvirt's lock driver, and what answers it.
type Gate struct {
	lockdriver.State
	Err       error
	Installed bool  // the lockd driver exists
	Silent    error // why an enabled gate has not answered
}

// gateTimeout allows for systemd to replace a gate that hangs.
const gateTimeout = 20 * time.Second

func (s *Sources) gatherGate(ctx context.Context, f *Facts) {
	g := &f.Gate
	g.State, g.Err = lockdriver.Read(s.Root)
	g.Installed = lockdriver.Installed(s.Root)
	if !g.Gate { // the question would start the real virtlockd
		return
	}
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	ours, err := s.ProbeGate(ctx)
	if err == nil && !ours {
		err = errors.New("another program has its socket")
	}
	g.Silent = err
}

// checkGate fails only where guests cannot start. A host without the gate still fences a resumed source afterwards.
func checkGate(f *Facts) Result {
	const (
		enable = "run 'virtlvm setup --gate on'"
		risk   = "so a link that fails at the end of a migration can leave a guest writing on two hosts"
	)
	g := f.Gate
	var found findings
	switch {
	case g.Err != nil:
		return unknown(g.Err)
	case g.Driver == lockdriver.Lockd && !g.Installed:
		found.fail("install "+lockdriver.Package, "qemu.conf names the lockd driver, which is not installed, so libvirt cannot start")
	case g.Other() != "":
		found.warn("to replace it, drain this host and "+enable, "libvirt uses %s instead of the gate, %s", g.Other(), risk)
	case g.Silent != nil && (g.Driver == lockdriver.Lockd || g.Loaded == lockdriver.Lockd):
		found.fail("see 'journalctl -u virtlockd', and "+enable+" or 'virtlvm setup --gate off'",
			"the gate does not answer, so guests may neither start nor resume: %s", g.Silent)
	case g.Driver == "":
		found.warn(enable, "the gate is not enabled in qemu.conf, %s", risk)
	case len(g.Overrides) > 0:
		found.warn(enable, "%s in %s hides images from the gate, and virtlockd does not run",
			strings.Join(g.Overrides, ", "), lockdriver.LockdConf)
	case g.NeedsRestart():
		found.warn(enable, "%s has not been restarted since its lock driver was configured, %s", g.Daemon, risk)
	case g.Unwrapped:
		return found.result("restart %s to load virtlvm's lock driver, which keeps simultaneous starts from deadlocking", g.Daemon)
	}
	return found.result("")
}
