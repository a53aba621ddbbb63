package restore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
)

// observe reads what the cluster has.
func (p *planner) observe(ctx context.Context) (err error) {
	loss.CatchUp(ctx, p.Deps)
	view.Refresh(ctx)
	p.present, err = p.Lookup().Everywhere(ctx, lookup.Query{})
	if err := cmp.Or(err, p.present.Err()); err != nil {
		return err
	}
	images := map[string][]string{}
	for _, c := range p.present.Copies {
		for _, d := range c.Disks {
			if d.Writable {
				images[c.UUID] = append(images[c.UUID], d.Layers...)
			}
		}
	}
	p.origins = map[string]backups.Origin{}
	for uuid := range images {
		p.origins[uuid], err = backups.OriginOf(ctx, p.Deps, api.SortedSet(images[uuid]))
		if err != nil && !inventory.IsMissingVG(err) {
			api.Warn(ctx, api.WarnNotChecked, "", "it is unknown from which backup guest %s was restored: %v", uuid, err)
		}
	}
	return p.readPolicies(ctx)
}

// recoveries returns those of history.
func (p *planner) recoveries() (all []time.Time) {
	for _, o := range p.origins {
		if o.Recovered {
			all = append(all, o.At)
		}
	}
	return all
}

func (p *planner) copiesOf(g saved) []lookup.Copy {
	return slices.DeleteFunc(slices.Clone(p.present.Copies), func(c lookup.Copy) bool { return c.UUID != g.UUID })
}

func (p *planner) exists(g saved) bool {
	return g.UUID != "" && (len(p.copiesOf(g)) > 0 || p.Registry.Registered(g.UUID))
}

// addPresent plans for a selected guest that exists, and describes that.
func (p *planner) addPresent(ctx context.Context, g saved) string {
	p.plan.Existing = append(p.plan.Existing, g.name)
	account := p.accountPresent(g)
	description := "it exists already"
	if account.Backup != "" {
		description += ", from " + describeData(account)
	}
	remedy := "delete the guest and repeat the command, or use " + message.Restore(g.name).Message
	if problem := p.tooRecent(g, account); problem != "" {
		if p.args.Start && g.Running && !slices.ContainsFunc(p.copiesOf(g), lookup.Copy.Running) {
			p.plan.Impossible[g.name] = "it was not started, because it " + problem + "; " + remedy
		}
		api.Warn(ctx, api.WarnProtection, "", "guest %s is left as it is, and %s; %s", g.name, problem, remedy)
		return description
	}
	if g.problem != "" {
		return description
	}
	if account.Backup != g.ID && g.Created.Before(p.origins[g.UUID].At) {
		api.Warn(ctx, api.WarnOther, "", "guest %s has %s; to get backup %s instead, %s", g.name, describeData(account), g.ID, remedy)
	}
	if copies := p.copiesOf(g); len(copies) > 0 && p.complete(ctx, g, copies) {
		description += "; its restore is completed"
	}
	return description
}

// tooRecent tells why a guest that exists may not have the data of the requested time, or returns "".
func (p *planner) tooRecent(g saved, account api.GuestAccount) string {
	switch {
	case p.args.AsOf.IsZero(), g.inTime.Has(account.Backup):
		return ""
	case account.Backup == "":
		return "may have data from after the requested time"
	case g.recent.Has(account.Backup), account.Time.After(p.args.AsOf):
		return "has the later " + describeData(account)
	}
	return ""
}
