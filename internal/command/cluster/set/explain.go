package set

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/config"
	"virtlvm/internal/peer/hosts"
)

func (k setter) explain(ctx context.Context, d *command.Description, p plan) error {
	before := k.Settings.Describe(p.before)
	next := p.appliedTo(p.before)
	after := k.Settings.Describe(next)
	for i, s := range after.Settings {
		object := command.Object{Name: "setting " + s.Name}
		d.Change(object, "value of the cluster", before.Settings[i].Cluster, s.Cluster)
		for _, host := range p.Forget {
			d.Change(object, "value of "+host, before.Settings[i].Hosts[host], "")
		}
		d.Change(object, "value in effect", before.Settings[i].Value, s.Value)
	}
	explainPruning(d, k.Settings.With(p.before).Journal, k.Settings.With(next).Journal)

	p.warnOverruled(ctx, after)
	reports, missing := k.Settings.Ask(ctx, settings.Query{})
	missing.Log(ctx, "ask the hosts for their releases") // the result names them
	warnOlder(ctx, reports)
	return nil
}

// explainPruning names the history that a shorter retention removes.
func explainPruning(d *command.Description, before, after config.Journal) {
	if after.Keep < before.Keep {
		d.Lose(command.Object{Name: "journal"}, "the finished commands and hook calls that are older than "+config.FormatPeriod(after.Keep))
	}
	if after.KeepAudit < before.KeepAudit {
		d.Lose(command.Object{Name: "audit log"}, "the entries that are older than "+config.FormatPeriod(after.KeepAudit))
	}
}

// warnOverruled names the settings of the request for which the file of a host wins.
func (p plan) warnOverruled(ctx context.Context, now api.ClusterSettings) {
	for _, s := range now.Settings {
		wanted := cmp.Or(s.Cluster, s.Default)
		if p.names(s.Name) && len(s.Hosts) > 0 && s.Value != wanted {
			api.Warn(ctx, api.WarnOther, "", "%s is %s instead of %s, because virtlvm.toml sets %s on %s; remove the key there, and run %s",
				s.Name, s.Value, wanted, s.Key, strings.Join(slices.Sorted(maps.Keys(s.Hosts)), ", "),
				api.Advise("systemctl reload virtlvmd"))
		}
	}
}

func warnOlder(ctx context.Context, reports hosts.Answers[settings.Report]) {
	for _, report := range reports {
		if report.Value.IsOlder {
			api.Warn(ctx, api.WarnOutdated, report.Host, "%s applies only its own virtlvm.toml, also when it deletes a volume; "+
				"upgrade virtlvm there", report.Host)
		}
	}
}

// warnOfRatio names the hosts that a lower overcommit ratio leaves overcommitted, and the HA guests that it leaves unprotected.
func (k setter) warnOfRatio(ctx context.Context, p plan) {
	ratio := k.Settings.With(p.appliedTo(p.before)).Overcommit
	if ratio >= k.Settings.With(p.before).Overcommit {
		return
	}
	loads, _ := locate.Loads(ctx, k.Deps) // a host that does not answer raises its alarm later
	for _, load := range loads {
		if excess := load.AtRatio(ratio).Overcommit(); excess != "" {
			api.Warn(ctx, api.WarnPlacement, load.Host, "the memory of %s is overcommitted at this ratio: %s", load.Host, excess)
		}
	}
	k.Restarts().WarnOfUnprotected(ctx, ha.Change{Overcommit: ratio})
}
