package policy

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/policyedit"
	"virtlvm/internal/command/shared/refuse"
)

// runner implements backup.policy-run. It only stores the request. The hosts then make the backups as at a scheduled time.
type runner struct {
	policyedit.Editor[api.BackupPolicyRunArgs, runPlan]
}

func (k runner) declare() command.Kind { return kind.New(k.Engine, k.Type(k.plan, k.explain)) }

type runPlan struct {
	Name   string              `json:"name"`
	At     time.Time           `json:"at"`
	Guests map[string]runGuest `json:"guests"` // by UUID
	// Unavailable is that of the result.
	Unavailable []string `json:"unavailable,omitempty"`
}

type runGuest struct {
	Name string   `json:"name"`
	Host string   `json:"host"`
	Tags []string `json:"tags,omitempty"`
}

// Apply implements policyedit.Edit.
func (p runPlan) Apply(d policy.Document) error {
	if _, exists := d.Policies[p.Name]; !exists {
		return api.NoBackupPolicy(p.Name)
	}
	for uuid, planned := range p.Guests {
		g := d.Under(uuid, planned.Name, planned.Tags, p.At)
		g.Host = cmp.Or(g.Host, planned.Host)
		g.Request(p.Name, p.At)
		d.Put(uuid, g)
	}
	return nil
}

func (p runPlan) names() (all []string) {
	for _, g := range p.Guests {
		all = append(all, g.Name)
	}
	slices.Sort(all)
	return all
}

// Summary implements policyedit.Edit.
func (p runPlan) Summary() []api.Text {
	return []api.Text{api.Textf("backup policy %s is due now for %s", p.Name, alarm.List(p.names()))}
}

// Result implements policyedit.Edit.
func (p runPlan) Result() any {
	return api.BackupPolicyRunResult{Name: p.Name, Requested: p.At, Guests: p.names(), Unavailable: p.Unavailable}
}

func (k runner) plan(ctx context.Context, a api.BackupPolicyRunArgs) (command.Plan, error) {
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	wanted, exists := stored.Policies[a.Name]
	if !exists {
		return command.Plan{}, api.NoBackupPolicy(a.Name)
	}
	if wanted.Resume != nil {
		return command.Plan{}, refuse.BadRequest("policy %s is suspended since the restore of the cluster; run %s first",
			a.Name, api.Advise("virtlvm backup policy set %s --resume", a.Name))
	}

	p := runPlan{Name: a.Name, At: k.Now().UTC()}
	if err := k.selectGuests(ctx, &p, stored, a.Guests); err != nil {
		return command.Plan{}, err
	}
	for _, name := range a.Guests {
		if !slices.Contains(p.names(), name) {
			return command.Plan{}, refuse.BadRequest("policy %s does not back up a guest %q; see %s",
				a.Name, name, api.Advise("virtlvm backup status"))
		}
	}
	if len(p.Guests) == 0 {
		return command.Plan{}, refuse.BadRequest("policy %s selects no guest; see %s",
			a.Name, api.Advise("virtlvm backup policy show %s", a.Name))
	}
	return policyedit.Encode(p, a.Name)
}

// selectGuests asks the hosts, because the document lacks the changes of the last minute.
func (k runner) selectGuests(ctx context.Context, p *runPlan, stored policy.Document, only []string) error {
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{})
	if err != nil {
		return err
	}
	tolerate.Warn(ctx, "list the guests of all hosts", all.Err())
	p.Guests = map[string]runGuest{}
	add := func(uuid string, g runGuest) bool {
		_, isSelected := stored.Under(uuid, g.Name, g.Tags, p.At).Runs[p.Name]
		isNamed := len(only) == 0 || slices.Contains(only, g.Name)
		if uuid == "" || !isSelected || !isNamed {
			return false
		}
		p.Guests[uuid] = g
		return true
	}

	for _, c := range all.Copies {
		add(c.UUID, runGuest{Name: c.Name, Host: c.Host, Tags: c.Tags})
	}
	for uuid, g := range stored.Guests {
		_, isFound := p.Guests[uuid]
		if isFound || slices.Contains(all.Answered, g.Host) {
			continue
		}
		if add(uuid, runGuest{Name: g.Name, Host: g.Host, Tags: g.Tags}) {
			p.Unavailable = append(p.Unavailable, g.Name)
		}
	}
	slices.Sort(p.Unavailable)
	return nil
}
