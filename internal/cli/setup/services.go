package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
)

const shutdownUnit = "virtlvm-shutdown"

// unit holds the properties of a systemd service.
type unit map[string]string

func (u unit) active() bool { return u["ActiveState"] == "active" }

func (h *Host) readUnits(ctx context.Context, names ...string) (map[string]unit, error) {
	show := []string{"systemctl", "show", "--property=Id,LoadState,ActiveState,UnitFileState,MainPID"}
	out, err := h.output(ctx, append(show, names...)...)
	if err != nil {
		return nil, fmt.Errorf("cannot query systemd: %w", err)
	}
	units := map[string]unit{}
	for block := range strings.SplitSeq(out, "\n\n") {
		u := unit{}
		for property := range strings.FieldsSeq(block) {
			key, value, _ := strings.Cut(property, "=")
			u[key] = value
		}
		units[strings.TrimSuffix(u["Id"], ".service")] = u
	}
	return units, nil
}

func (p *planner) readServices(ctx context.Context) (err error) {
	required := []string{"wdmd", "sanlock", "lvmlockd", "virtlvmd"}
	if p.units, err = p.readUnits(ctx, append([]string{"libvirtd", "virtqemud", shutdownUnit}, required...)...); err != nil {
		return err
	}
	for _, name := range required {
		switch state := p.units[name]["LoadState"]; state {
		case "loaded":
		case "masked":
			return api.Errorf(api.KindUnsupported, "the required service %s is masked; run %s", name, api.Advise("systemctl unmask %s", name))
		default:
			return api.Errorf(api.KindNotFound, "the required service %s cannot be loaded (%s); reinstall its package and run 'systemctl daemon-reload'", name, state)
		}
	}
	if p.sanlock, err = p.leases().Daemon(ctx); err != nil {
		return err
	}
	switch {
	case p.units["sanlock"].active() && !p.sanlock.Running:
		return api.Errorf(api.KindLocking, "cannot determine whether sanlock holds locks: the service is active but does not respond; see 'journalctl -u sanlock'")
	case len(p.sanlock.Spaces) > 0 && !p.units["lvmlockd"].active():
		return api.Errorf(api.KindLocking, "sanlock holds LVM lockspaces but the lvmlockd service is not running; run 'virtlvm check' for recovery instructions")
	}
	return nil
}

func (p *planner) planService(name string) {
	if u := p.units[name]; !u.active() || u["UnitFileState"] == "disabled" || u["UnitFileState"] == "enabled-runtime" {
		p.addCommand("Enable and start "+name, "systemctl", "enable", "--now", name)
	}
}

// planShutdown lets a new host migrate its guests when it shuts down. On any other, that is the administrator's choice.
func (p *planner) planShutdown(context.Context) error {
	if (lvmSetting{lvmConf, keyLvmlockd, "1"}).inEffect(p.settings) || p.units[shutdownUnit]["LoadState"] != "loaded" {
		return nil
	}
	p.planService(shutdownUnit)
	return nil
}

// planWatchdogRestart stops wdmd if the watchdog timeout changes, because it may keep that of its first lockspace until it exits.
func (p *planner) planWatchdogRestart(ctx context.Context) error {
	if !p.sanlock.Running || p.sanlock.FireTimeout() == p.timing.Watchdog {
		return nil
	}
	if err := p.requireIdleSanlock(ctx); err != nil {
		return err
	}
	p.add("Stop sanlock, which holds no locks, and wdmd", p.stopIdleSanlock, "systemctl stop sanlock wdmd")
	p.units["sanlock"]["ActiveState"] = "inactive"
	p.units["wdmd"]["ActiveState"] = "inactive"
	p.sanlock.Running = false
	return nil
}

// planLockServices never restarts lvmlockd, because it does not read the files that setup edits.
func (p *planner) planLockServices(ctx context.Context) error {
	if err := p.planWatchdogRestart(ctx); err != nil {
		return err
	}
	p.planService("wdmd")
	p.planService("sanlock")
	configured := p.isConfigured(p.sanlock)
	if p.sanlock.Running && !configured {
		if err := p.requireIdleSanlock(ctx); err != nil {
			return err
		}
		p.add("Restart sanlock, which holds no locks", func(ctx context.Context) error {
			if err := p.requireIdleSanlock(ctx); err != nil {
				return err
			}
			return p.run(ctx, "systemctl", "restart", "sanlock")
		}, "systemctl restart sanlock")
	}
	if !configured {
		p.add("Verify the sanlock configuration", p.verifySanlock)
	}
	p.planService("lvmlockd")
	return nil
}

// isConfigured reports whether sanlock runs with the planned settings.
func (p *planner) isConfigured(d lease.Daemon) bool {
	hasIOTimeout := p.opts.Recovery == 0 || d.Timing().IO == p.timing.IO
	return d.HostName == p.plan.Name && d.UseWatchdog && d.FireTimeout() == p.timing.Watchdog && hasIOTimeout
}

// requireIdleSanlock also considers lockspaces that do not belong to LVM.
func (h *Host) requireIdleSanlock(ctx context.Context) error {
	out, err := h.output(ctx, "sanlock", "client", "status")
	if err != nil {
		return fmt.Errorf("cannot determine whether sanlock holds locks: %w", err)
	}
	for line := range strings.Lines(out) {
		if kind, rest, _ := strings.Cut(line, " "); kind == "s" || kind == "r" {
			lockspace, _, _ := strings.Cut(rest, ":")
			return api.Errorf(api.KindInUse, "sanlock must be restarted to apply its settings, but it holds locks in lockspace %s; %s",
				lockspace, releaseLocks)
		}
	}
	return nil
}

const releaseLocks = "migrate or shut down the guests on this host and run 'vgchange --lockstop' first"

// verifySanlock retries because the service becomes active before the daemon accepts connections.
func (p *planner) verifySanlock(ctx context.Context) error {
	return p.retry(ctx, 15, func() error {
		switch d, err := p.leases().Daemon(ctx); {
		case err != nil:
			return err
		case !d.Running:
			return errors.New("sanlock did not start; see 'journalctl -u sanlock -u wdmd'")
		case !p.isConfigured(d):
			return fmt.Errorf("the command line of sanlock overrides %s; remove the options -e, -o and -w (see 'systemctl cat sanlock')",
				sanlockConf)
		}
		return nil
	})
}

// planDaemons applies the host name to virtlvmd and lets libvirt discover the hook.
func (p *planner) planDaemons(ctx context.Context) error {
	p.planService("virtlvmd")
	if len(p.plan.Steps) == 0 && p.daemonsCurrent(ctx) {
		return nil
	}
	p.addCommand("Restart virtlvmd (guests keep running)", "systemctl", "restart", "virtlvmd")
	for _, name := range []string{"libvirtd", "virtqemud"} {
		if p.units[name]["LoadState"] == "loaded" {
			// Both support reloading, so this never restarts them. Plain "reload" fails after an idle exit.
			p.addCommand("Reload "+name+" so that it calls the hook", "systemctl", "try-reload-or-restart", name)
		}
	}
	return nil
}

func (p *planner) daemonsCurrent(ctx context.Context) bool {
	reports, err := p.Check(ctx)
	return err == nil && len(reports) == 1 && reports[0].Host == p.plan.Name &&
		!slices.ContainsFunc(reports[0].Results, func(r api.CheckResult) bool { return r.ID == "libvirt.hook_seen" && len(r.Repairs) > 0 })
}
