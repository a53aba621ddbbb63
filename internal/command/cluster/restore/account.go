package restore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command/kind"
)

// leaveOut accounts for a guest that is not restored, and reports whether the cluster lacks it.
func (p *planner) leaveOut(g saved, state, reason string) (absent bool) {
	if p.exists(g) && !g.damage.needsBackup {
		p.accountPresent(g)
		return false
	}
	p.plan.Guests = append(p.plan.Guests, api.GuestAccount{Guest: g.name, UUID: g.UUID, State: state, Reason: reason})
	return true
}

func (p *planner) accountPresent(g saved) api.GuestAccount {
	account := api.GuestAccount{Guest: g.name, UUID: g.UUID, State: api.AccountPresent, Backup: p.origins[g.UUID].Backup}
	if copies := p.copiesOf(g); len(copies) > 0 {
		account.Guest = copies[0].Name
	}
	if account.Backup != "" {
		e, _ := g.recent.Find(account.Backup)
		e.ID = account.Backup // it may have expired
		account.Time = e.Time()
	}
	p.plan.Guests = append(p.plan.Guests, account)
	return account
}

// correctAccounts corrects the planned account by the restores that have failed.
func (t tally) correctAccounts(planned []api.GuestAccount) (all []api.GuestAccount) {
	for _, g := range planned {
		if g.State == api.AccountRestored && slices.Contains(t.spared, g.Guest) {
			g = api.GuestAccount{Guest: g.Guest, UUID: g.UUID, State: api.AccountPresent}
		}
		if g.State == api.AccountRestored && !slices.Contains(t.restored, g.Guest) {
			g = api.GuestAccount{Guest: g.Guest, UUID: g.UUID, State: api.AccountMissing, Reason: t.lost[g.Guest]}
		}
		all = append(all, g)
	}
	slices.SortStableFunc(all, func(a, b api.GuestAccount) int { return cmp.Compare(a.Guest, b.Guest) })
	return all
}

func describeData(g api.GuestAccount) string {
	return fmt.Sprintf("backup %s of %s UTC", g.Backup, g.Time.UTC().Format(time.DateTime))
}

// noteAccounts continues the summary. The plan has the backup of each guest, and warnings and errors have the reasons.
func noteAccounts(a *kind.Attempt, all []api.GuestAccount) {
	var times []string
	names := map[string][]string{}
	for _, g := range all {
		names[g.State] = append(names[g.State], g.Guest)
		if g.State == api.AccountRestored {
			times = append(times, g.Time.UTC().Format(time.DateTime))
		}
	}
	if len(times) > 0 {
		span := slices.Compact([]string{slices.Min(times), slices.Max(times)})
		a.Note("the restored data is from %s UTC", strings.Join(span, " to "))
	}
	for _, state := range []string{api.AccountMissing, api.AccountSkipped} {
		if len(names[state]) > 0 {
			a.Note("%s: %s", state, strings.Join(names[state], ", "))
		}
	}
}
