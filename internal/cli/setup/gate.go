package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/libvirt/lockdriver"
)

const (
	// gateDeclined keeps a later setup from enabling a gate that the administrator has turned off.
	gateDeclined = "/etc/virtlvm/no-gate"
	gateUnits    = "/usr/lib/virtlvm/gate/"
	removeGate   = "/usr/lib/virtlvm/remove-gate"
	gateSetting  = `lock_manager = "lockd" # virtlvm's gate; remove it with 'virtlvm setup --gate off'`
	gateService  = "virtlockd"

	withoutGate = "a link that fails at the end of a migration can leave a guest writing on two hosts"
)

// PlanGate plans only to turn the gate on or off. Unlike Plan, it replaces another lock driver.
func (h *Host) PlanGate(ctx context.Context, on bool) (Plan, error) {
	p := &planner{Host: h, plan: Plan{Name: h.Hostname, Steps: []Step{}, Warnings: []string{}}}
	g, err := h.inspectGate(ctx)
	if err != nil {
		return Plan{}, err
	}
	if on {
		err = p.planGateOn(g)
	} else {
		err = p.planGateOff(g)
	}
	return p.plan, err
}

// planGate enables the gate where that overrules nobody. The rest of the setup does not depend on it.
func (p *planner) planGate(ctx context.Context) error {
	g, err := p.inspectGate(ctx)
	if err != nil {
		p.warnOfNoGate(err.Error())
		return nil
	}
	if choice := p.choiceAgainstGate(g); choice != "" {
		p.warnOfNoGate(choice)
		return nil
	}
	if err := p.planGateOn(g); err != nil {
		p.warnOfNoGate(err.Error())
	}
	return nil
}

func (p *planner) warnOfNoGate(reason string) {
	p.warn("The gate is not enabled: %s. Without it, %s. To enable it, run 'virtlvm setup --gate on'.", reason, withoutGate)
}

// choiceAgainstGate returns the administrator's decision that the gate would overrule, or "".
func (h *Host) choiceAgainstGate(g gateState) string {
	switch {
	case h.exists(gateDeclined):
		return "it was turned off"
	case g.Other() != "":
		return "libvirt already uses " + g.Other()
	case len(g.Overrides) > 0:
		return lockdriver.LockdConf + " sets " + strings.Join(g.Overrides, ", ")
	}
	return ""
}

// planGateOn starts the gate before libvirt learns of it, so that an interruption leaves a libvirt that works.
func (p *planner) planGateOn(g gateState) error {
	if !g.Announces() || !g.answers {
		if err := p.gateObstacle(g); err != nil {
			return err
		}
	}
	if other := g.Other(); other != "" {
		p.warn("libvirt stops using %s. Disks that virtlvm does not manage lose that protection.", other)
	}
	if !g.Gate && p.exists("/sys/fs/selinux/enforce") {
		p.warn("With SELinux, guests without KVM need virtlvm's policy module to reach the gate; see README.SELinux.")
	}
	if p.exists(gateDeclined) {
		p.add("Remove "+gateDeclined, func(context.Context) error { return os.Remove(p.path(gateDeclined)) })
	}
	if !g.answers || !p.exists(lockdriver.SocketLink) {
		p.add("Run the gate in place of virtlockd", p.startGate,
			"link "+lockdriver.ServiceLink, "link "+lockdriver.SocketLink, "systemctl restart "+gateService)
	}
	if g.Announces() {
		return nil
	}
	details := []string{`lock_manager = "lockd" in ` + lockdriver.QEMUConf}
	for _, key := range g.Overrides {
		details = append(details, "comment out "+key+" in "+lockdriver.LockdConf)
	}
	p.add("Restart libvirt so that it asks the gate (guests keep running)", p.connectGate, details...)
	return nil
}

func (p *planner) planGateOff(g gateState) error {
	if !p.exists(gateDeclined) {
		p.addEdit(gateDeclined, "", "# 'virtlvm setup' leaves the gate off. To enable it, run 'virtlvm setup --gate on'.\n")
	}
	if !g.Gate {
		return nil
	}
	p.warn("Without the gate, %s.", withoutGate)
	p.add("Turn the gate off and restart libvirt (guests keep running)", func(ctx context.Context) error {
		if err := p.requireNoJobs(); err != nil {
			return err
		}
		if err := p.run(ctx, "sh", removeGate); err != nil || g.Daemon == "" {
			return err
		}
		return p.reachLibvirt(ctx)
	}, removeGate)
	return p.requireNoJobs()
}

// startGate repeats the checks of the plan, because virtlockd may have got a guest since, and kills it when it stops.
func (h *Host) startGate(ctx context.Context) error {
	before, err := h.inspectGate(ctx)
	if err != nil {
		return err
	}
	if err := h.gateObstacle(before); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	err = h.replaceVirtlockd(ctx)
	if err == nil || before.Gate {
		return err
	}
	return errors.Join(err, os.RemoveAll(h.path(lockdriver.SocketLink)), os.RemoveAll(h.path(lockdriver.ServiceLink)),
		h.run(ctx, "systemctl", "daemon-reload"), h.run(ctx, "systemctl", "stop", gateService))
}

func (h *Host) replaceVirtlockd(ctx context.Context) error {
	if err := h.link(gateUnits+"virtlockd.service.conf", lockdriver.ServiceLink); err != nil {
		return err
	}
	if err := h.link(gateUnits+"virtlockd.socket.conf", lockdriver.SocketLink); err != nil {
		return err
	}
	if err := h.run(ctx, "systemctl", "daemon-reload"); err != nil {
		return err
	}
	if err := h.run(ctx, "systemctl", "restart", gateService); err != nil {
		return err
	}
	switch ours, err := h.ProbeGate(ctx); {
	case err != nil:
		return fmt.Errorf("the gate does not answer: %w; see 'journalctl -u virtlockd'", err)
	case !ours:
		return errors.New("another program answers in place of the gate; see 'systemctl cat virtlockd'")
	}
	return nil
}

// link creates a symbolic link that survives a power cut.
func (h *Host) link(target, name string) error {
	dir := filepath.Dir(h.path(name))
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // systemd's directories are public
		return err
	}
	if err := os.Symlink(h.path(target), h.path(name)); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return errors.Join(atomicfile.Sync(dir), atomicfile.Sync(filepath.Dir(dir)))
}

// connectGate gives libvirt the lockd driver, and takes it away again if libvirt does not start with it.
func (h *Host) connectGate(ctx context.Context) error {
	// This starts a libvirt that has exited when idle. If none can be started, the edit applies at its first start.
	unreachable := h.reachLibvirt(ctx)
	g, err := h.inspectGate(ctx)
	if err != nil {
		return err
	}
	if unreachable != nil && g.Daemon != "" {
		return fmt.Errorf("%s is running but does not answer: %w", g.Daemon, unreachable)
	}
	if err := h.gateObstacle(g); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	if err := h.configureDriver(g.Config); err != nil || g.Daemon == "" {
		return err
	}
	err = h.run(ctx, "systemctl", "restart", g.Daemon)
	if err == nil {
		err = h.reachLibvirt(ctx)
	}
	if err == nil {
		return nil
	}
	if undo := h.run(ctx, "sh", removeGate); undo != nil {
		return fmt.Errorf("%s does not start with the gate (%w), and the gate cannot be turned off: %w", g.Daemon, err, undo)
	}
	return api.Errorf(api.KindUnsupported, "%s does not start with the lockd driver, so it now has no lock driver: %v; see %s",
		g.Daemon, err, api.Advise("journalctl -u %s", g.Daemon))
}

// reachLibvirt waits for the QEMU driver, which can still fail after libvirt has reported its start to systemd.
func (h *Host) reachLibvirt(ctx context.Context) error {
	return h.run(ctx, "timeout", "120", "virsh", "-c", "qemu:///system", "uri")
}

func (h *Host) configureDriver(c lockdriver.Config) error {
	lockd, err := h.read(lockdriver.LockdConf)
	if err != nil {
		return err
	}
	if err := h.replace(lockdriver.LockdConf, lockd, lockdriver.CommentOut(lockd, c.Overrides...), 0o644); err != nil {
		return err
	}
	if c.Driver == lockdriver.Lockd {
		return nil
	}
	qemu, err := h.read(lockdriver.QEMUConf)
	if err != nil {
		return err
	}
	return h.replace(lockdriver.QEMUConf, qemu, appendLines(lockdriver.CommentOut(qemu, lockdriver.ManagerKey), gateSetting), 0o600)
}
