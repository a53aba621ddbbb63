package setup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
)

// usualFailover is the time in seconds that many arrays need to change controllers.
const usualFailover = 30

// Recovery is the effect of the timeouts that Options.Recovery selects. All fields are in seconds.
type Recovery struct {
	IOTimeout       int `json:"io_timeout"`
	WatchdogTimeout int `json:"watchdog_timeout"`
	// Takeover is the longest time from the failure of a host until its leases expire.
	Takeover int `json:"takeover"`
	// Outage is how long the hosts keep their guests without the storage.
	Outage int `json:"outage"`
	// Queueing is the longest time for which multipath should queue I/O.
	Queueing int `json:"queueing"`
}

// chooseTiming selects the timeouts with which sanlock must run.
func (p *planner) chooseTiming(context.Context) error {
	isAdjustable, err := p.hasTimeoutSettings()
	if err != nil {
		return err
	}
	if p.opts.Recovery == 0 {
		p.timing = p.sanlock.Timing()
		if isAdjustable && len(p.sanlock.Spaces) == 0 {
			p.timing = lease.ConfiguredTiming(os.DirFS(p.Root))
		}
		return nil
	}

	p.timing, err = lease.TimingFor(p.opts.Recovery)
	if err != nil {
		return api.Errorf(api.KindBadRequest, "%v", err)
	}
	if !isAdjustable {
		return api.Errorf(api.KindUnsupported, "cannot set the recovery time: the sanlock of this host has a fixed watchdog timeout; "+
			"upgrade it to 3.9 or later, as in Debian 13, or omit --recovery")
	}
	if err := p.requireLvmlockdWithoutTimeout(); err != nil {
		return err
	}
	p.plan.Recovery = &Recovery{
		IOTimeout: p.timing.IO, WatchdogTimeout: p.timing.Watchdog,
		Takeover: p.timing.Recovery(), Outage: p.timing.Outage(), Queueing: p.timing.Patience(),
	}
	if p.timing.Outage() < usualFailover {
		p.warn("If the storage is away for more than %d s, all hosts may stop their guests. Many arrays need %d s or longer to change "+
			"controllers; measure that of yours.", p.timing.Outage(), usualFailover)
	}
	return nil
}

// hasTimeoutSettings reports whether sanlock reads its timeouts from sanlock.conf. A version number would not show a backport.
func (p *planner) hasTimeoutSettings() (bool, error) {
	if p.sanlock.Running {
		return p.sanlock.WatchdogTimeout != 0, nil
	}
	program, err := p.read(p.program("sanlock"))
	return strings.Contains(program, "watchdog_fire_timeout"), err
}

// lvmlockdTimeout matches the option in a command line of /proc.
var lvmlockdTimeout = regexp.MustCompile(`\x00(-o|--sanlock-timeout)`)

func (p *planner) requireLvmlockdWithoutTimeout() error {
	if !p.units["lvmlockd"].active() {
		return nil
	}
	arguments, err := p.read("/proc/" + p.units["lvmlockd"]["MainPID"] + "/cmdline")
	if err != nil || !lvmlockdTimeout.MatchString(arguments) {
		return err
	}
	return api.Errorf(api.KindUnsupported, "cannot set the recovery time: lvmlockd runs with --sanlock-timeout, which overrides %s; "+
		"remove that option (see 'systemctl cat lvmlockd'), and restart lvmlockd while this host has no lockspace", sanlockConf)
}

// planAgreement keeps this host from joining hosts with another watchdog timeout. sanlock stores that timeout nowhere and assumes
// its own, so the host with the shorter one would be granted the leases of a host that has not been reset yet.
func (p *planner) planAgreement(ctx context.Context) error {
	isChange := p.opts.Recovery != 0 && p.timing.Watchdog != p.sanlock.FireTimeout()
	if !isChange && len(p.sanlock.Spaces) > 0 {
		return nil // `virtlvm check` compares the members
	}
	pending, err := p.requireAgreement(ctx, isChange)
	if err != nil || !isChange {
		return err
	}
	if len(pending) > 0 {
		p.warn("Run %s on %s too, before a lockspace starts there. Until then, do not reboot these hosts or start their virtlvmd.",
			adviseRecovery(p.timing), strings.Join(pending, ", "))
	}
	p.add("Verify that no host with another watchdog timeout has joined", func(ctx context.Context) error {
		if err := p.readHostTables(ctx); err != nil {
			return err
		}
		_, err := p.requireAgreement(ctx, true)
		return err
	})
	return nil
}

// requireAgreement fails if a member of a lockspace has another watchdog timeout. If this host's is about to change, it also fails
// if that of a member is unknown, or if another host cannot follow. pending are the hosts that must follow before they join.
func (p *planner) requireAgreement(ctx context.Context, isChange bool) (pending []string, _ error) {
	for _, vg := range p.shared {
		if isChange && len(p.slots[vg.Name]) == 0 {
			return nil, api.Errorf(api.KindLocking, "cannot change the watchdog timeout: the hosts of volume group %s cannot be read; "+
				"check its storage", vg.Name)
		}
	}
	others := slices.DeleteFunc(p.otherHosts(), func(o otherHost) bool { return !isChange && !o.hasLease })
	if err := p.askSanlock(ctx, others); err != nil {
		return nil, err
	}

	// A setup that has failed after the restart of sanlock leaves no change to see, but the next one joins with the short timeout.
	mustKnow := isChange || (p.opts.Recovery != 0 && p.timing.Watchdog < lease.DefaultWatchdogTimeout)
	for _, o := range others {
		isKnown := o.err == nil
		switch {
		case isKnown && o.sanlock.FireTimeout() == p.timing.Watchdog:
		case isKnown && isChange && o.sanlock.WatchdogTimeout == 0:
			return nil, api.Errorf(api.KindUnsupported, "cannot change the watchdog timeout to %d s: the sanlock of %s has a fixed one of "+
				"%d s; upgrade that host, or choose a recovery time of 110s or more", p.timing.Watchdog, o.name, o.sanlock.FireTimeout())
		case isKnown && len(o.sanlock.Spaces) > 0:
			return nil, p.disagreement(o, isChange)
		case !isKnown && o.hasLease && mustKnow:
			return nil, api.Errorf(api.KindLocking, "cannot change the watchdog timeout: %s has not left its lockspaces, "+
				"and its timeout is unknown (%v); stop its lockspaces, enable root's SSH login to it or, if it is gone for good, run %s",
				o.name, o.err, api.Advise("virtlvm host remove %s", o.name))
		default:
			pending = append(pending, o.name)
		}
	}
	return pending, nil
}

func (p *planner) disagreement(o otherHost, isChange bool) error {
	remedy := "run " + adviseRecovery(o.sanlock.Timing())
	if isChange {
		remedy = "first stop the guests, virtlvmd and the lockspaces of all hosts; " +
			"see 'Shorten the recovery time' in /usr/share/doc/virtlvm/how-to/keep-guests-running.md"
	}
	return api.Errorf(api.KindInUse, "%s runs with a watchdog timeout of %d s, and this host would have %d s, so one could take the "+
		"volumes of the other before that is reset; %s", o.name, o.sanlock.FireTimeout(), p.timing.Watchdog, remedy)
}

// adviseRecovery returns the command that gives a host a watchdog timeout, and if possible the I/O timeout too.
func adviseRecovery(t lease.Timing) string {
	if offered, err := lease.TimingFor(time.Duration(t.Recovery()) * time.Second); err != nil || offered.Watchdog != t.Watchdog {
		return fmt.Sprintf("'virtlvm setup' with watchdog_fire_timeout = %d in %s", t.Watchdog, sanlockConf)
	}
	return api.Advise("virtlvm setup --recovery %s", fmt.Sprintf("%ds", t.Recovery())).String()
}

// otherHost is a host that has ever joined a lockspace, and has not been removed.
type otherHost struct {
	name     string
	hasLease bool // it has not left all lockspaces; it may have failed
	sanlock  lease.Daemon
	err      error // why sanlock is unknown
}

func (p *planner) otherHosts() (others []otherHost) {
	hasLease := map[string]bool{}
	for _, slots := range p.slots {
		for _, slot := range slots {
			isOther := slot.ID != p.plan.HostID && slot.Name != p.plan.Name
			if isOther && len(p.removedFrom(slot.Name)) == 0 {
				hasLease[slot.Name] = hasLease[slot.Name] || slot.Timestamp != 0
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(hasLease)) {
		others = append(others, otherHost{name: name, hasLease: hasLease[name]})
	}
	return others
}

// askSanlock completes the hosts. It asks their sanlock itself, because their virtlvmd is stopped during a change.
func (p *planner) askSanlock(ctx context.Context, others []otherHost) error {
	var questions errgroup.Group
	questions.SetLimit(p.Config.Peers.Parallel)
	for i := range others {
		questions.Go(func() error {
			others[i].sanlock, others[i].err = p.sanlockOf(ctx, others[i].name)
			return ctx.Err()
		})
	}
	return questions.Wait()
}

func (p *planner) sanlockOf(ctx context.Context, name string) (lease.Daemon, error) {
	if generatedName.MatchString(name) || api.CheckHostName(name) != nil {
		return lease.Daemon{}, errors.New("it has no host name in sanlock")
	}
	out, err := p.ssh(ctx, name, "sanlock", "client", "status", "-D")
	if err != nil {
		return lease.Daemon{}, err
	}
	daemon, err := lease.ParseDaemon(out)
	if err == nil && daemon.HostName != name {
		return lease.Daemon{}, fmt.Errorf("the host at that address is named %s", daemon.HostName)
	}
	return daemon, err
}

// explainJoin adds a likely cause to the failure of a lockspace. wdmd refuses a device that rejects or rounds the timeout.
func (p *planner) explainJoin(err error) error {
	if err == nil || errors.Is(err, context.Canceled) || p.timing.Watchdog == lease.DefaultWatchdogTimeout {
		return err
	}
	return fmt.Errorf("%w; if 'journalctl -u wdmd' shows that the watchdog cannot be set to %d s, "+
		"give all hosts a recovery time of 110s or more", err, p.timing.Watchdog)
}
