package main

import (
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

// A limit that the configuration has never had is left to the administrator, and one that leaves the configuration is removed.

func diskLimitAttribute() schema.StringAttribute {
	return schema.StringAttribute{
		Optional: true, Description: "One limit per second for all disks, such as 2000iops,200M.",
		Validators: checked(func(text string) error {
			_, err := parse.DiskLimit(text)
			return err
		}),
	}
}

func cpuWeightAttribute() schema.Int64Attribute {
	return schema.Int64Attribute{
		Optional: true, Validators: between(api.MinCPUWeight, api.MaxCPUWeight),
		Description: "Its share of a busy host, where other guests have 100.",
	}
}

func networkLimitAttribute() schema.StringAttribute {
	return schema.StringAttribute{
		Optional: true, Description: "Bytes per second in each direction, such as 100M.",
		Validators: checked(func(text string) error {
			_, err := parse.NetworkLimit(text)
			return err
		}),
	}
}

// diskLimitOf returns no limit for a value that is null or unknown.
func diskLimitOf(v types.String) api.DiskLimit {
	limit, _ := parse.DiskLimit(v.ValueString()) //nolint:errcheck // the validator has refused any other such value
	return limit
}

// networkLimitOf returns 0 for a value that is null or unknown.
func networkLimitOf(v types.String) int64 {
	limit, _ := parse.NetworkLimit(v.ValueString()) //nolint:errcheck // the validator has refused any other such value
	return limit
}

// limitChange returns what gives a guest the disk limit and the CPU weight of next.
func limitChange(prior, next guest, now api.GuestSettings) (change api.LimitChange) {
	leavesLimit := next.DiskLimit.IsNull() && known(prior.DiskLimit)
	if limit := diskLimitOf(next.DiskLimit); (known(next.DiskLimit) || leavesLimit) && limit != now.DiskLimit {
		change.DiskLimit = &limit
	}
	leavesWeight := next.CPUWeight.IsNull() && known(prior.CPUWeight)
	if weight := intOf(next.CPUWeight); (known(next.CPUWeight) || leavesWeight) && weight != now.CPUWeight {
		change.CPUWeight = &weight
	}
	return change
}

// readLimits keeps the spelling of the state.
func (m *guest) readLimits(now api.GuestSettings) {
	if known(m.DiskLimit) && diskLimitOf(m.DiskLimit) != now.DiskLimit {
		m.DiskLimit = text(types.StringNull(), now.DiskLimit.String())
	}
	if known(m.CPUWeight) {
		m.CPUWeight = number(types.Int64Null(), now.CPUWeight)
	}
}

// readNetworkLimit keeps the spelling of the state.
func readNetworkLimit(prior types.String, now int64) types.String {
	switch {
	case !known(prior):
		return types.StringNull()
	case networkLimitOf(prior) == now:
		return prior
	case now == 0:
		return types.StringNull()
	}
	return types.StringValue(api.FormatLimit(now))
}

// networkLimitOption returns the option that gives a present interface the limit of a wanted one, or "".
func networkLimitOption(prior []nic, wanted nic, present api.GuestInterface) string {
	leavesLimit := false
	for _, was := range prior {
		leavesLimit = leavesLimit || (was.MAC.ValueString() == present.MAC && known(was.Limit) && wanted.Limit.IsNull())
	}
	limit := networkLimitOf(wanted.Limit)
	switch {
	case limit == present.Limit, !known(wanted.Limit) && !leavesLimit:
		return ""
	case limit == 0:
		return ",limit=" + api.NoLimit
	}
	return ",limit=" + api.FormatLimit(limit)
}
