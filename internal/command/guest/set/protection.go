package set

import (
	"context"

	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/record/registration"
)

// warnOfUnprotected warns if the new definition, rules or size would leave an HA guest unprotected.
func (k guestSet) warnOfUnprotected(ctx context.Context, plan setPlan) {
	var change ha.Change
	if plan.grown.Memory > 0 {
		change.Moves = []ha.Move{{Resident: plan.grown, From: k.Host, To: k.Host}}
	}

	entry, _ := k.Registry.Lookup(plan.UUID)
	changesNeeds := (len(plan.after) > 0 && !plan.OnlyTags) || plan.Rules != nil
	if entry.Guest != nil && entry.Guest.Run.Open && changesNeeds { // a stopped guest is in no forecast
		change.Edited = plan.UUID
		change.Edit = func(guest *registration.Guest) {
			if len(plan.after) > 0 {
				guest.Definition.XML = string(plan.after)
			}
			if plan.Rules != nil {
				guest.ChangeRules(plan.Rules.Change)
			}
		}
	}
	if change.Moves != nil || change.Edit != nil {
		k.Restarts().WarnOfUnprotected(ctx, change)
	}
}
