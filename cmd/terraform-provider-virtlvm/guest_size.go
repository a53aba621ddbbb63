package main

import (
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

// The maxima are not computed, because the daemon raises one that the configuration omits when the guest outgrows it.

func maxCPUsAttribute() schema.Int64Attribute {
	return schema.Int64Attribute{
		Optional: true, Validators: between(1, 4096),
		Description: "The CPUs that it can grow to without a reboot. If omitted, a new guest gets the default, and others keep theirs.",
	}
}

func maxMemoryAttribute() schema.StringAttribute {
	attribute := sizeAttribute("The memory that it can grow to without a reboot. " +
		"If omitted, a new guest gets no room, and others keep theirs.")
	attribute.Computed = false
	return attribute
}

// readRoom refreshes those maxima that the state has.
func (m *guest) readRoom(now api.GuestSettings) {
	if known(m.MaxCPUs) {
		m.MaxCPUs = types.Int64Value(int64(now.Limits().CPUs))
	}
	if known(m.MaxMemory) {
		m.MaxMemory = sizeText(m.MaxMemory, now.Limits().Memory, 0)
	}
}

func (m guest) sizeSettings() api.GuestSettings {
	return api.GuestSettings{CPUs: intOf(m.CPUs), Memory: bytesOf(m.Memory), MaxCPUs: intOf(m.MaxCPUs), MaxMemory: bytesOf(m.MaxMemory)}
}

// sizeChanges returns the arguments that give a guest the CPUs and memory of m. A new size comes with its maximum, which would
// otherwise follow it.
func (m guest) sizeChanges(name string, now api.GuestSettings) api.GuestSetArgs {
	a := api.GuestSetArgs{Guest: name}
	if intOf(m.CPUs) != now.CPUs {
		a.CPUs = intOf(m.CPUs)
	}
	if bytesOf(m.Memory) != now.Memory {
		a.Memory = bytesOf(m.Memory)
	}
	if a.CPUs != 0 || intOf(m.MaxCPUs) != now.Limits().CPUs {
		a.MaxCPUs = intOf(m.MaxCPUs)
	}
	if a.Memory != 0 || bytesOf(m.MaxMemory) != now.Limits().Memory {
		a.MaxMemory = bytesOf(m.MaxMemory)
	}
	return a
}

// resizes reports whether m states other CPUs or memory than prior.
func (m guest) resizes(prior guest) bool {
	a := m.sizeChanges("", prior.sizeSettings())
	return a.CPUs != 0 || a.Memory != 0 || a.MaxCPUs != 0 || a.MaxMemory != 0
}

// resizeNeedsReboot asks the daemon whether the running guest cannot take its new size at once. In doubt, it returns true.
func (c *cluster) resizeNeedsReboot(ctx context.Context, prior, next guest) bool {
	if next.CPUs.IsUnknown() || next.Memory.IsUnknown() || next.MaxCPUs.IsUnknown() || next.MaxMemory.IsUnknown() {
		return true
	}
	if !next.resizes(prior) {
		return false
	}
	plan, err := c.preview(ctx, api.KindGuestSet, next.sizeChanges(prior.Name.ValueString(), prior.sizeSettings()))
	return err != nil || slices.ContainsFunc(plan.Changes, func(change api.PlannedChange) bool { return change.Detail != api.DetailLive })
}
