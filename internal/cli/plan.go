package cli

import (
	"cmp"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// plan prints what a command would do: the table of its type, what changes, and last what is lost and the warnings.
func (p *program) plan(plan api.CommandPlan) error {
	if err := p.planTable(plan); err != nil {
		return err
	}

	changes := slices.DeleteFunc(slices.Clone(plan.Changes), func(c api.PlannedChange) bool { return isChangeInTable(plan, c) })
	if len(changes) > 0 {
		p.printf("\n")
		if err := p.table("OBJECT|CHANGE|FROM|TO", collect(changes, changeRow)); err != nil {
			return err
		}
	}

	losses := slices.DeleteFunc(slices.Clone(plan.Losses), func(l api.PlannedLoss) bool { return isLossInTable(plan, l) })
	if len(losses) > 0 {
		p.printf("\n")
	}
	for _, loss := range losses {
		p.paragraph("lost: ", withDetail(loss.Object+": "+loss.What, loss.Detail))
	}
	p.warnings(slices.DeleteFunc(slices.Clone(plan.Warnings), func(w api.Warning) bool { return slices.Contains(plan.Notes, w.Message) }))
	return nil
}

func changeRow(c api.PlannedChange) []string {
	return []string{c.Object, c.Property, c.From, withDetail(cmp.Or(c.To, "none"), c.Detail)}
}

func withDetail(text, detail string) string {
	if detail == "" {
		return text
	}
	return text + " (" + detail + ")"
}

// isChangeInTable reports whether the table already says where a guest or volume is afterwards.
func isChangeInTable(plan api.CommandPlan, change api.PlannedChange) bool {
	if change.Property == api.PropertyLocation {
		return len(plan.Volumes) > 0 && !hasGuestTable(plan)
	}
	return change.Property == api.PropertyState && hasGuestTable(plan) && hasGuestRow(plan, change.Object)
}

// isLossInTable reports whether the table of a deletion already says that an object is deleted.
func isLossInTable(plan api.CommandPlan, loss api.PlannedLoss) bool {
	isDeleted := func(v api.PlannedVolume) bool { return v.Tier == api.TierDelete && "volume "+v.Volume == loss.Object }
	switch plan.Kind {
	case api.KindGuestDelete, api.KindVolumePrune:
		return hasGuestRow(plan, loss.Object) || slices.ContainsFunc(plan.Volumes, isDeleted)
	case api.KindBackupPrune, api.KindBackupDelete:
		return slices.ContainsFunc(plan.Backups, func(b api.PlannedBackup) bool { return !b.Keep && "backup "+b.ID == loss.Object })
	}
	return false
}

func hasGuestRow(plan api.CommandPlan, object string) bool {
	return slices.ContainsFunc(plan.Guests, func(g api.PlannedGuest) bool { return "guest "+g.Guest == object })
}

func hasGuestTable(plan api.CommandPlan) bool {
	switch plan.Kind {
	case api.KindHostDrain, api.KindHostRestore, api.KindClusterBalance, api.KindClusterShutdown, api.KindClusterStart, api.KindClusterRestore:
		return true
	case api.KindGuestDelete, api.KindGuestRename, api.KindGuestSet, api.KindBackupRestore:
		return false
	}
	return len(plan.Guests) > 0
}

// planTable prints the part of a plan that depends on its type.
func (p *program) planTable(plan api.CommandPlan) error {
	if plan.Kind == api.KindVolumePrune {
		return p.leftoverPlan(plan)
	}
	p.field("runs on", plan.Host)
	if hasGuestTable(plan) {
		return p.guestPlan(plan)
	}
	switch plan.Kind {
	case api.KindBackupPrune, api.KindBackupDelete:
		p.notes(plan)
		return p.prunePlan(plan)
	case api.KindGuestDelete, api.KindGuestRename, api.KindGuestSet:
		p.notes(plan)
		return p.guestChangePlan(plan)
	}
	return p.copyPlan(plan)
}

func (p *program) notes(plan api.CommandPlan) {
	for _, note := range plan.Notes {
		p.field("note", cell(note))
	}
}

func (p *program) copyPlan(plan api.CommandPlan) error {
	copies := len(plan.Volumes) > 0 || plan.Kind == api.KindGuestMigrate || plan.Kind == api.KindGuestMove
	if !copies {
		if len(plan.Notes)+len(plan.Changes)+len(plan.Losses) == 0 {
			p.field("note", "the command would be accepted")
		}
		p.notes(plan)
		return nil
	}

	var rows [][]string
	var total int64
	for _, v := range plan.Volumes {
		total += v.Bytes
		rows = append(rows, []string{v.Volume, v.Guest, v.Disk, p.tier(v.Tier), v.To, api.FormatSize(v.Bytes), v.Reason})
	}
	p.field("to copy", exactSize(total))
	p.notes(plan)
	p.printf("\n")
	if p.width == 0 {
		return p.table("VOLUME|GUEST|DISK|TIER|TO|COPY|REASON", rows)
	}
	return p.table("VOLUME|GUEST??|DISK?|ACTION|TO|COPY?|REASON", rows)
}

// tier says in a terminal what happens to a volume. Programs read the name that the API has for it.
func (p *program) tier(name string) string {
	words := map[string]string{api.TierStays: "keep", api.TierTransfer: "move lock", api.TierLightweight: "no copy", api.TierFull: "copy"}
	if p.width == 0 || words[name] == "" {
		return name
	}
	return words[name]
}

// combinedPlan returns the plans of the guests of a batch as one.
func combinedPlan(runs []*guestRun) api.CommandPlan {
	if len(runs) == 1 {
		return runs[0].plan
	}
	var all api.CommandPlan
	var hosts []string
	for _, r := range runs {
		all.Kind = r.plan.Kind
		hosts = append(hosts, r.plan.Host)
		all.Losses = append(all.Losses, r.plan.Losses...)
		all.Changes = append(all.Changes, r.plan.Changes...)
		all.Volumes = append(all.Volumes, r.plan.Volumes...)
		for _, g := range r.plan.Guests {
			g.Hosts = nil // the verdicts concern one guest
			all.Guests = append(all.Guests, g)
		}
		for _, note := range r.plan.Notes {
			all.Notes = append(all.Notes, r.name+": "+note)
		}
		all.Remedies = append(all.Remedies, r.plan.Remedies...)
		for _, w := range r.plan.Warnings {
			w.Message = r.name + ": " + w.Message
			all.Warnings = append(all.Warnings, w)
		}
	}
	slices.Sort(hosts)
	all.Host = strings.Join(slices.Compact(hosts), ", ")
	return all
}

func (p *program) definition(plan api.CommandPlan) error {
	p.printf("%s\n", plan.Definition)
	return nil
}
