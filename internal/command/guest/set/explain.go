package set

import (
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdiff"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/running"
)

func (k guestSet) explain(ctx context.Context, d *command.Description, plan setPlan) error {
	guest := command.GuestObject(plan.Guest, plan.UUID)
	if plan.Edit != nil {
		if err := describeEdit(d, guest, plan); err != nil {
			return err
		}
		if err := k.describeAccess(ctx, d, guest, plan); err != nil {
			return err
		}
		if err := predictPending(ctx, plan); err != nil {
			return err
		}
	} else if !command.IsSubmitted(ctx) { // the result also lists what was pending before
		warnOfPending(ctx, plan.Guest, k.pending(ctx, plan))
	}
	if plan.Seed != nil {
		plan.Seed.describe(d, guest)
	}
	if keys := plan.BootKeys; keys != nil {
		d.Change(guest, "Secure Boot certificates", "", strings.Join(keys.Added, ", "))
		if keys.Measured {
			d.Lose(guest, sealedKeys)
		}
	}
	if plan.Rules != nil {
		plan.Rules.Describe(d, guest)
	}
	if plan.Protect != nil {
		d.Change(guest, "delete protection", onOff(!*plan.Protect), onOff(*plan.Protect))
	}
	if plan.Freeze != nil {
		d.Change(guest, "freezing of file systems", onOff(!*plan.Freeze), onOff(*plan.Freeze))
	}
	warnOfLostProtection(ctx, plan)
	return nil
}

// describeEdit leaves out the addresses of new interfaces, because each plan generates others.
func describeEdit(d *command.Description, guest command.Object, plan setPlan) error {
	const newInterface = "new interface"
	from, err := domainedit.Settings(plan.before)
	if err != nil {
		return err
	}
	to, err := domainedit.Settings(plan.after)
	if err != nil {
		return err
	}

	var added []api.GuestInterface
	for _, change := range plan.Edit.Interfaces {
		isNew := !change.Remove && change.Was == "" && !slices.ContainsFunc(from.Interfaces, hasMAC(change.MAC))
		if !isNew {
			continue
		}
		added = append(added, change.GuestInterface)
		to.Interfaces = slices.DeleteFunc(to.Interfaces, hasMAC(change.MAC))
		if position := slices.Index(to.Boot, change.MAC); position >= 0 {
			to.Boot[position] = newInterface
		}
	}

	guestdiff.Settings(d, guest, from, to)
	markLiveChanges(d, plan)
	for _, nic := range added {
		d.Change(guest, newInterface, "", nic.String())
	}
	return describeTuning(d, guest, plan)
}

// predictPending gives the warning of the result about what a running guest gets only with a reboot.
func predictPending(ctx context.Context, plan setPlan) error {
	if len(plan.status) == 0 {
		return nil
	}
	reaches := plan.reachesSize()
	waits := func(setting domainedit.Setting) bool {
		if isReached, isSize := reaches[setting.Name]; isSize {
			return !isReached
		}
		return !setting.AppliesLive
	}
	pending, err := domainedit.DifferencesIn(plan.status, plan.after, waits)
	if err != nil {
		return err
	}
	untouched, err := plan.untouchedLiveSettings()
	tolerate.Log(ctx, "predict the effect on the running guest", err) // the result has the warning
	warnOfPending(ctx, plan.Guest, append(pending, untouched...))
	return nil
}

// untouchedLiveSettings describes what the running guest could get without a reboot, but still lacks after this command, such as an
// earlier change by 'virsh edit'.
func (p setPlan) untouchedLiveSettings() ([]string, error) {
	if p.Live == nil {
		return nil, nil
	}
	live, err := running.Guest{XML: p.status}.Definition()
	if err != nil {
		return nil, err
	}
	edited, err := p.Live.Apply(live)
	if err != nil {
		return nil, err
	}
	sizes := p.reachesSize()
	return domainedit.DifferencesIn(edited, p.after, func(setting domainedit.Setting) bool {
		_, isSize := sizes[setting.Name]
		return setting.AppliesLive && !isSize
	})
}

// describeRemovedDiscards names the disks that lose settings with which the QEMU of a host can corrupt data.
func describeRemovedDiscards(d *command.Description, guest command.Object, plan setPlan) error {
	for _, setting := range []struct {
		risk platform.DiscardRisk
		name string
	}{{platform.UnmapRisk, "discard"}, {platform.NoUnrefRisk, "discard without fragmentation"}} {
		before, err := domainedit.RiskyDiscards(plan.before, setting.risk)
		if err != nil {
			return err
		}
		after, err := domainedit.RiskyDiscards(plan.after, setting.risk)
		if err != nil {
			return err
		}
		for _, target := range before {
			if !slices.Contains(after, target) {
				d.Change(guest, setting.name+" of disk "+target, onOff(true), onOff(false))
			}
		}
	}
	return nil
}

func describeTuning(d *command.Description, guest command.Object, plan setPlan) error {
	if err := describeRemovedDiscards(d, guest, plan); err != nil {
		return err
	}
	if len(plan.Edit.Tuning.Caches) == 0 {
		return nil
	}
	_, added, err := domainedit.Tuned(plan.before, plan.Edit.Tuning)
	if err != nil {
		return err
	}
	for _, target := range slices.Sorted(maps.Keys(added)) {
		d.Change(guest, "settings of disk "+target, "", strings.Join(added[target], ", "))
	}
	return nil
}
