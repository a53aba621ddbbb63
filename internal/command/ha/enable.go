package ha

import (
	"cmp"
	"context"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/departure"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
)

const (
	defaultRestarts = 5
	maxRestarts     = 100
	maxDelay        = 3600 // seconds
)

var validGroup = regexp.MustCompile(`^(\w[\w.-]{0,63})?$`)

// enable is ha.enable.
type enable struct{ membership.Base }

func (k enable) Place(ctx context.Context, a api.HAArgs) (string, error) {
	return k.RecordHolder(ctx, a.Guest), nil
}

func (k enable) Plan(ctx context.Context, a api.HAArgs) (command.Plan, error) {
	e, p, err := k.FindReadable(ctx, a.Guest)
	if err != nil {
		// Do not advise a registration that would be refused.
		if dom, _, missing := k.Local().Find(a.Guest); missing == nil {
			if _, why := k.ExclusiveDisks(ctx, dom); api.KindOf(why) == api.KindUnsupported {
				err = deps.Unsupported("cannot enable automatic restart of %s: %v", a.Guest, why)
			}
		}
		return command.Plan{}, err
	}
	if p.Policy, err = k.policy(ctx, a, e.Guest.HA); err == nil {
		err = k.checkDisks(ctx, e)
	}
	if err == nil {
		err = k.checkState(ctx, e, p.Policy)
	}
	if err == nil {
		err = k.checkHosts(ctx, e, p.Policy)
	}
	if err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot enable automatic restart of %s: %v", e.Name, err)
	}
	if run := e.Guest.Run; p.Policy.Apart != "" && run.Open {
		if others := k.Registry.Members(ctx).Beside(p.Policy.Apart, e.Name, run.Host.Name); len(others) > 0 {
			api.Warn(ctx, api.WarnPlacement, run.Host.Name, "it shares %s with %s; separate them with 'virtlvm cluster balance'", run.Host.Name, strings.Join(others, " and "))
		}
	}
	return p.Encode()
}

// policy applies the arguments to the current policy.
func (k enable) policy(ctx context.Context, a api.HAArgs, current *registration.Policy) (*registration.Policy, error) {
	p := *cmp.Or(current, &registration.Policy{MaxRestarts: defaultRestarts})
	p.Priority, p.MaxRestarts = *cmp.Or(a.Priority, &p.Priority), *cmp.Or(a.MaxRestarts, &p.MaxRestarts)
	if p.MaxRestarts < 1 || p.MaxRestarts > maxRestarts {
		return nil, deps.BadRequest("invalid number of restarts %d; specify 1 to %d", p.MaxRestarts, maxRestarts)
	}
	if p.Apart = *cmp.Or(a.Apart, &p.Apart); !validGroup.MatchString(p.Apart) {
		return nil, deps.BadRequest("invalid keep-apart group %q; specify one name of up to 64 letters, digits, dots, dashes and underscores", p.Apart)
	}
	if p.Delay = *cmp.Or(a.Delay, &p.Delay); p.Delay < 0 || p.Delay > maxDelay {
		return nil, deps.BadRequest("invalid delay of %d seconds; specify at most one hour", p.Delay)
	}
	if a.Hosts == nil {
		return &p, nil
	}
	known, err := k.Engine.Hosts(ctx)
	p.Hosts = slices.Compact(slices.Sorted(slices.Values(*a.Hosts)))
	for _, host := range p.Hosts {
		if known[host] == nil {
			return nil, cmp.Or(err, deps.BadRequest("unknown host %q; see 'virtlvm host list'", host))
		}
	}
	return &p, nil
}

// checkDisks refuses a guest that no lock protects, or whose data would stay behind on a failed host.
func (k enable) checkDisks(ctx context.Context, e registration.Entry) error {
	dom, err := domain.Parse([]byte(e.Guest.Definition.XML))
	if err != nil {
		return err
	}
	if disks, err := k.ExclusiveDisks(ctx, dom); err != nil || len(disks) == 0 {
		return cmp.Or(err, deps.Unsupported("it has no exclusively locked volume; see 'virtlvm guest move --to-vg'"))
	}
	if disk := k.Registry.LocalDisk(dom); disk != "" {
		return deps.Unsupported("%s, which other hosts cannot access; move it with 'virtlvm guest move --to-vg', or detach it", disk)
	}
	return nil
}

// checkState refuses a guest whose NVRAM or TPM state an allowed host could not install.
func (k enable) checkState(ctx context.Context, e registration.Entry, p *registration.Policy) error {
	live, err := k.Engine.LiveHosts(ctx, e.Volume.VG)
	tolerate.Warn(ctx, "check that all hosts can install the guest's state", err)
	hosts := slices.DeleteFunc(live, func(host string) bool { return !p.Allows(host) })
	for _, c := range k.Placement().Survey(ctx, k.Peers, hosts, placement.Guest{Name: e.Name, Definition: []byte(e.Guest.Definition.XML)}) {
		if problems := c.Fits[0].StateProblems; len(problems) > 0 {
			return deps.Unsupported("%s could not install its state: %s", c.Host, strings.Join(problems, "; also, "))
		}
	}
	return nil
}

// checkHosts requires a watchdog on the guest's host and on those that may restart it.
func (k enable) checkHosts(ctx context.Context, e registration.Entry, p *registration.Policy) (err error) {
	return k.CheckWatchdogs(ctx, e.Volume.VG, func(host string) bool {
		return p.Allows(host) || e.Guest.Run.Open && e.Guest.Run.Host.Name == host
	})
}

func (k enable) Finish(ctx context.Context, c command.Command, p membership.Plan, _ command.Status) (command.Verdict, error) {
	return k.Perform(ctx, c, "enable automatic restart of "+p.Guest, k.enabled(ctx, p), func() error {
		return k.Registry.Change(ctx, p.UUID, func(g *registration.Guest) error {
			if g.HA == nil && !g.Run.Open { // a failure from before is not a reason to start it now
				g.Run.Wanted = false
			}
			g.HA, g.Run.Attempts = p.Policy, nil
			return nil
		})
	})
}

// enabled names the outages that the guest is still exposed to.
func (k enable) enabled(ctx context.Context, p membership.Plan) command.Verdict {
	v := deps.Done("guest %s is restarted automatically", p.Guest)
	e, _ := k.Registry.Lookup(p.UUID)
	if e.Guest == nil {
		return v
	}
	if b, err := departure.Read(ctx, k.Records()); err == nil && !b.Network {
		v.Reason += "; to move it when its host loses the network, run 'virtlvm ha set --network-failover on'"
	}
	if dom, err := domain.Parse([]byte(e.Guest.Definition.XML)); err == nil && !dom.Panic.Device {
		v.Reason += "; to restart it after a kernel panic, run 'virtlvm guest set " + message.Quote(p.Guest) + " --panic-device'"
	}
	return v
}

func (k enable) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return k.InvestigateRecord(ctx, c, func(e registration.Entry, registered bool, p membership.Plan) bool {
		return registered && reflect.DeepEqual(e.Guest.HA, p.Policy)
	})
}
