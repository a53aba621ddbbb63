package set

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/rules"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// planRoom plans the maxima of CPUs and memory. A guest that outgrows its room gets that of a new guest of its size.
func planRoom(plan *setPlan, draft *provision.Draft, now api.GuestSettings, args request) error {
	if err := draft.CheckRoom(api.GuestSize{CPUs: args.MaxCPUs, Memory: args.MaxMemory}); err != nil {
		return err
	}
	plan.Edit.MaxCPUs = args.MaxCPUs
	plan.Edit.MaxMemory = copyplan.RoundUp(args.MaxMemory, managedlv.Mebibyte)
	size := api.GuestSize{CPUs: cmp.Or(plan.Edit.CPUs, now.CPUs), Memory: cmp.Or(plan.Edit.Memory, now.Memory)}
	return plan.Edit.RenewRoom(plan.before, draft.UsualRoom(size, now.Machine))
}

// planGrowth plans what the running guest gets at once. Its DIMMs never enter the definition, which has only the total. The next
// start therefore frees their slots, and a guest that is restarted after a failure has either the old or the new size.
func (k guestSet) planGrowth(ctx context.Context, plan *setPlan, draft *provision.Draft) error {
	wanted := api.GuestSize{CPUs: plan.Edit.CPUs, Memory: plan.Edit.Memory}
	if plan.Live == nil || wanted == (api.GuestSize{}) {
		return nil
	}
	live, err := k.Local().Active(plan.Guest)
	if err != nil {
		return err
	}
	growth, err := domainedit.GrowthOf(live.XML, wanted)
	if err != nil {
		return err
	}
	if growth.Module != "" {
		if err := k.checkFreeMemory(ctx, plan, draft, growth); err != nil {
			return err
		}
	}

	for _, obstacle := range growth.Obstacles {
		api.Warn(ctx, api.WarnPending, "", "the running guest %s %s", plan.Guest, obstacle)
	}
	if growth.To.Memory > growth.From.Memory {
		plan.notes = append(plan.notes, fmt.Sprintf("the running guest %s grows to %s of memory at once, and can shrink only with a reboot",
			plan.Guest, api.FormatSize(growth.To.Memory)))
	}
	plan.Grow = wanted
	plan.reached = growth.To
	return nil
}

// checkFreeMemory refuses a module that this host has no memory for, and warns of one that overcommits it.
func (k guestSet) checkFreeMemory(ctx context.Context, plan *setPlan, draft *provision.Draft, growth domainedit.Growth) error {
	grown, err := placement.ResidentOf([]byte(draft.Definition))
	if err != nil {
		return err
	}
	grown.UUID = plan.UUID
	grown.Memory = growth.To.Memory
	load, err := k.Placement().Load()
	if err != nil {
		return err
	}
	fit := load.Fit(grown)
	free := fit.Free
	added := growth.To.Memory - growth.From.Memory
	if added <= free {
		fit.WarnOfOvercommit(ctx, plan.Guest, k.Host)
		plan.grown = grown
		return nil
	}

	most := growth.From.Memory + free - free%growth.Step
	return refuse.InUse("%s lacks the memory: %s more required, %s available; specify at most %dM%s",
		k.Host, api.FormatSize(added), api.FormatSize(free), most>>20, k.largerHostAdvice(ctx, *plan, draft))
}

// largerHostAdvice completes the refusal with a host that has the memory for the whole guest.
func (k guestSet) largerHostAdvice(ctx context.Context, plan setPlan, draft *provision.Draft) api.Text {
	others := slices.DeleteFunc(slices.Clone(draft.Names), func(host string) bool { return host == k.Host })
	survey := k.Placement().Survey(ctx, k.Peers, others, placement.Guest{Name: plan.Guest, Definition: []byte(draft.Definition)})
	host := survey.Choose(0, rules.Of(ctx, k.Deps, plan.UUID, nil)).Host
	if host == "" {
		return api.Textf(", because no other host can take the guest either")
	}
	return api.Textf(", or first move the guest to %s, which has enough, with %s",
		host, api.Advise("virtlvm guest migrate %s --to-host %s", plan.Guest, host))
}

// grow adds CPUs and memory to the running guest. What it does not take stays pending.
func (k guestSet) grow(ctx context.Context, plan setPlan) {
	if plan.Grow == (api.GuestSize{}) {
		return
	}
	if err := k.Virt.Grow(ctx, plan.UUID, plan.Grow); err != nil && ctx.Err() == nil {
		api.Warn(ctx, api.WarnPending, "", "%v", err)
	}
}

// reachesSize reports, for the CPUs and for the memory, whether the running guest gets all that is requested.
func (p setPlan) reachesSize() map[string]bool {
	return map[string]bool{
		domainedit.SettingCPUs:   p.Grow.CPUs != 0 && p.Grow.CPUs == p.reached.CPUs,
		domainedit.SettingMemory: p.Grow.Memory != 0 && p.Grow.Memory == p.reached.Memory,
	}
}

// markLiveChanges notes which of the described changes need no restart.
func markLiveChanges(d *command.Description, plan setPlan) {
	isLive := plan.reachesSize()
	for i, change := range d.Changes {
		if isLive[change.Property] {
			d.Changes[i].Detail = api.DetailLive
		}
	}
}

// addOnline adds what the agent of a guest reports, if the guest has grown since its start. What the operating system has not
// taken is pending, because it gets that at its next start.
func (k guestSet) addOnline(ctx context.Context, settings *api.GuestSettings, uuid string, status []byte) error {
	if !domain.HasAgent(status) {
		return nil
	}
	plugged, err := domainedit.Plugged(status)
	if err != nil || plugged == (api.GuestSize{}) {
		return err
	}
	online, unanswered := k.Virt.Online(ctx, uuid)
	tolerate.Warn(ctx, "determine whether the guest uses its added CPUs and memory", unanswered)

	// The agent counts whole blocks of memory.
	settings.Online = api.GuestSize{CPUs: min(online.CPUs, plugged.CPUs), Memory: min(online.Memory, plugged.Memory)}
	offline := domainedit.Offline(plugged, online)
	settings.Pending = append(settings.Pending, offline...)
	if len(offline) > 0 && !slices.Contains(settings.PendingKinds, api.PendingSize) {
		settings.PendingKinds = append(settings.PendingKinds, api.PendingSize)
	}
	return nil
}
