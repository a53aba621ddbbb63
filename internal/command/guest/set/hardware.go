package set

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
)

// planHardware plans the CPU model and the interfaces, and checks them and the size against the hosts that may run the guest.
func (k guestSet) planHardware(ctx context.Context, plan *setPlan, hardware *domainedit.Hardware, args request) error {
	draft, err := k.surveyHosts(ctx, *plan)
	if err != nil {
		return err
	}
	if err := draft.Check(provision.Spec{CPUs: args.CPUs}); err != nil {
		return err
	}
	if err := draft.CheckCPUWeight(args.LimitChange); err != nil {
		return err
	}
	if err := checkTotalMemory(draft, args.Memory); err != nil {
		return err
	}
	plan.Edit.CPU, err = chooseCPU(draft, args.CPU)
	if err != nil {
		return err
	}

	now, err := domainedit.Settings(plan.before)
	if err != nil {
		return err
	}
	if err := planRoom(plan, draft, now, args); err != nil {
		return err
	}
	plan.Edit.Interfaces, err = changeInterfaces(draft, now.Interfaces, hardware, args)
	if err != nil {
		return err
	}
	if plan.Live != nil {
		plan.Live.Interfaces = liveInterfaces(ctx, hardware, plan.Edit.Interfaces)
	}
	api.WarnAll(ctx, api.WarnPlacement, draft.Warnings)

	edited, err := plan.Edit.Apply(plan.before)
	if err != nil {
		return err
	}
	draft.Definition = string(edited)
	if max(plan.Edit.CPUs, plan.Edit.MaxCPUs) > now.Limits().CPUs { // the limit depends on the machine type
		if err := k.CheckHardware(ctx, draft); err != nil {
			return err
		}
	}
	if err := k.planGrowth(ctx, plan, draft); err != nil {
		return err
	}
	return k.CheckInterfaces(ctx, draft.Cluster, plan.UUID, plan.Edit.Interfaces)
}

// surveyHosts returns a draft that knows the hosts which may run the guest.
func (k guestSet) surveyHosts(ctx context.Context, plan setPlan) (*provision.Draft, error) {
	live, down, unread := k.Engine.Membership(ctx)
	tolerate.Warn(ctx, "check the change against all hosts", unread)
	if entry, _ := k.Registry.Lookup(plan.UUID); entry.Guest != nil {
		live = slices.DeleteFunc(live, func(host string) bool { return !entry.Rules().Allows(host) })
	}
	hosts, err := k.Survey(ctx, live, down)
	if err != nil {
		return nil, err
	}

	draft := &provision.Draft{Plan: provision.Plan{Name: plan.Guest}}
	draft.Cluster = hosts
	return draft, nil
}

// chooseCPU returns the <cpu> element for the argument, or "" if that is empty.
func chooseCPU(draft *provision.Draft, model string) (string, error) {
	if model == "" {
		return "", nil
	}
	cpu, err := draft.ChooseCPU(provision.Spec{CPU: strings.TrimPrefix(model, "best")}) // without a model, it chooses the best
	if err != nil {
		return "", err
	}
	return cpu.Marshal()
}

// checkTotalMemory refuses a size that fits into no host, and warns of the hosts that are too small.
func checkTotalMemory(draft *provision.Draft, memory int64) error {
	fits := func(host platform.Host) bool { return host.Memory == 0 || memory < host.Memory }
	if !slices.ContainsFunc(draft.Hosts, fits) {
		largest := slices.MaxFunc(draft.Hosts, func(a, b platform.Host) int { return cmp.Compare(a.Memory, b.Memory) })
		return refuse.Unsupported("no host has more than %s of memory; specify less than that", api.FormatSize(largest.Memory))
	}
	if hosts := draft.Lacking(fits); hosts != "" {
		draft.Warnings = append(draft.Warnings, "the guest no longer fits into the memory of "+hosts+", not even for an automatic restart")
	}
	return nil
}
