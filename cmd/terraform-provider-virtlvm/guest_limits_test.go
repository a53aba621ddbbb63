package main

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestOnlyConfiguredLimitsAreManaged(t *testing.T) {
	now := api.GuestSettings{DiskLimit: api.DiskLimit{IOPS: 5, Bytes: 1 << 20}, CPUWeight: 50}
	limited := guest{DiskLimit: types.StringValue("1024K, 5iops"), CPUWeight: types.Int64Value(50)}
	assert.Zero(t, limitChange(guest{}, guest{}, now))
	assert.Zero(t, limitChange(guest{}, limited, now))
	assert.Equal(t, api.LimitChange{DiskLimit: &api.DiskLimit{}, CPUWeight: new(0)}, limitChange(limited, guest{}, now))

	read := limited
	read.readLimits(now)
	assert.Equal(t, limited.DiskLimit, read.DiskLimit)
	read.readLimits(api.GuestSettings{})
	assert.True(t, read.DiskLimit.IsNull() && read.CPUWeight.IsNull())

	present := api.GuestInterface{MAC: "m", Limit: 1 << 20}
	plain := nic{MAC: types.StringValue("m")}
	slow := nic{MAC: plain.MAC, Limit: types.StringValue("8K")}
	assert.Empty(t, networkLimitOption([]nic{plain}, plain, present))
	assert.Equal(t, ",limit=8K", networkLimitOption([]nic{plain}, slow, present))
	assert.Equal(t, ",limit=none", networkLimitOption([]nic{slow}, plain, present))
}
