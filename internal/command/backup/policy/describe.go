package policy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
)

// objectOf tells a stored policy from a later one with its name by the time of its creation.
func objectOf(name string, created time.Time) command.Object {
	o := command.Object{Name: "backup policy " + name}
	if !created.IsZero() {
		o.ID = created.UTC().Format(time.RFC3339Nano)
	}
	return o
}

func (k setter) explain(ctx context.Context, d *command.Description, p setPlan) error {
	o := objectOf(p.New.Name, p.Old.Created)
	from := selectionOf(p.Old)
	to := selectionOf(p.New)
	if from != to {
		covered, err := k.covered(ctx, p.New)
		if err != nil {
			return err
		}
		d.Change(o, "guests", from, to).Detail = "at present " + cmp.Or(strings.Join(covered, ", "), "no guest")
	}
	before := settingsOf(p.Old)
	for i, s := range settingsOf(p.New) {
		d.Change(o, s.name, before[i].value, s.value)
	}

	prunesSameBackups := p.Old.Dir == p.New.Dir
	if prunesSameBackups && keepsFewer(p.Old.Retention, p.New.Retention) {
		d.Lose(o, "the backups that its new retention does not keep, at its next run")
	}
	keepsFewerOfOperators := p.New.OperatorBackups > 0 && p.New.OperatorBackups < p.Old.OperatorBackups
	if prunesSameBackups && keepsFewerOfOperators {
		d.Lose(o, "the backups of operators beyond the new number, at its next run")
	}
	endsSooner := p.New.KeepDeleted > 0 && (p.Old.KeepDeleted == 0 || p.New.KeepDeleted < p.Old.KeepDeleted)
	if p.Old.Name != "" && endsSooner {
		d.Lose(o, "its backups of the guests that were deleted more than "+api.FormatKeepDeleted(p.New)+" ago")
	}
	if p.Old.Name != "" && !prunesSameBackups {
		api.Warn(ctx, api.WarnOther, "", "its backups in %s remain there, and it no longer prunes or verifies them", p.Old.Dir)
	}
	return nil
}

// covered names the guests that a policy selects now.
func (k setter) covered(ctx context.Context, p api.BackupPolicy) ([]string, error) {
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return nil, err
	}
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{})
	if err != nil {
		return nil, err
	}
	tolerate.Warn(ctx, "list the guests of all hosts", all.Err())

	only := policy.Document{Policies: map[string]api.BackupPolicy{p.Name: p}, Guests: stored.Guests}
	var names []string
	for _, c := range all.Copies {
		if len(only.Under(c.UUID, c.Name, c.Tags, time.Time{}).Runs) > 0 {
			names = append(names, c.Name)
		}
	}
	return api.SortedSet(names), nil
}

func (deleter) explain(_ context.Context, d *command.Description, p deletePlan) error {
	o := objectOf(p.Name, p.Created)
	d.Lose(o, "its settings and the results of its runs; its backups remain")
	d.Change(o, "guests", selectionOf(p.BackupPolicy), "")
	for _, s := range settingsOf(p.BackupPolicy) {
		d.Change(o, s.name, s.value, "")
	}
	return nil
}

func (k runner) explain(ctx context.Context, d *command.Description, p runPlan) error {
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return err
	}
	run := stored.Policies[p.Name]
	byName := func(a, b string) int { return cmp.Compare(p.Guests[a].Name, p.Guests[b].Name) }
	prunes := run.Retention != (api.Retention{})
	for _, uuid := range slices.SortedFunc(maps.Keys(p.Guests), byName) {
		d.Change(command.GuestObject(p.Guests[uuid].Name, uuid), "backup in "+run.Dir, "", "due now")
		if prunes {
			k.explainPrune(ctx, d, run, p.Guests[uuid].Name, uuid)
		}
	}
	if prunes {
		pruned := "pruned as after a scheduled run, keeping " + api.FormatRetention(run.Retention)
		d.Change(objectOf(run.Name, run.Created), "older backups", "", pruned)
	}
	return nil
}

// selectionOf says which guests a policy selects. It is empty for one that does not exist.
func selectionOf(p api.BackupPolicy) string {
	parts := slices.Clone(p.Guests)
	switch len(p.Tags) {
	case 0:
	case 1:
		parts = append(parts, "those with the tag "+p.Tags[0])
	default:
		parts = append(parts, "those with "+p.TagSelection())
	}
	text := strings.Join(parts, ", ")
	if slices.Contains(p.Guests, "*") {
		text = "all"
	}
	if len(p.Except) > 0 {
		text += ", except " + strings.Join(p.Except, ", ")
	}
	return text
}

type setting struct{ name, value string }

// settingsOf returns all but the selection. Their values are empty for a policy that does not exist.
func settingsOf(p api.BackupPolicy) []setting {
	var compression string
	if p.Compress {
		compression = "yes"
	}
	all := []setting{
		{"directory", p.Dir},
		{"required mount", p.Mount},
		{"schedule", p.Schedule},
		{"time zone", p.TimeZone},
		{"retention", api.FormatRetention(p.Retention)},
		{"retention of deleted guests", api.FormatKeepDeleted(p)},
		{"verification", p.Verify},
		{"boot test", cmp.Or(p.Test, api.Never)},
		{"compression", compression},
		{"parallel runs", amount(p.Parallel, "for each host")},
		{"bandwidth", amount(p.Bandwidth, "MiB/s")},
		{"off-site copy", p.CopyTo},
		{"off-site bandwidth", amount(p.CopyBandwidth, "MiB/s")},
		{"off-site chain length", amount(p.ChainDays, "days")},
		{"off-site boot test", p.TestRemote},
		{"backups of operators", amount(p.OperatorBackups, "between two scheduled ones")},
	}
	if p.Name == "" {
		for i := range all {
			all[i].value = ""
		}
	}
	return all
}

func amount[T int | int64](n T, unit string) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n, " ", unit)
}

// keepsFewer reports whether new rules can remove a backup that the old ones keep. Without any rule, all backups are kept.
func keepsFewer(from, to api.Retention) bool {
	if to == (api.Retention{}) || to.Last == api.KeepUnlimited {
		return false
	}
	if from == (api.Retention{}) {
		return true
	}
	isLower := func(from, to int) bool { return to != api.KeepUnlimited && (from == api.KeepUnlimited || to < from) }
	return slices.Contains([]bool{
		isLower(from.Last, to.Last), isLower(from.Daily, to.Daily), isLower(from.Weekly, to.Weekly),
		isLower(from.Monthly, to.Monthly), isLower(from.Yearly, to.Yearly),
	}, true)
}
