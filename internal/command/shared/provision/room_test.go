package provision

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
)

func twoHosts() Cluster {
	return Cluster{
		Names: []string{"kvm-a", "kvm-b"},
		Hosts: []platform.Host{{MaxCPUs: 4096, Memory: 64 << 30}, {MaxCPUs: 288, Memory: 96<<30 + 1<<20}},
	}
}

func TestUsualRoomCostsAtMostTwoPercent(t *testing.T) {
	for size, want := range map[api.GuestSize]api.GuestSize{
		{CPUs: 1, Memory: 64 << 20}:    {},
		{CPUs: 1, Memory: 512 << 20}:   {},
		{CPUs: 1, Memory: 1 << 30}:     {CPUs: 8},
		{CPUs: 8, Memory: 1 << 30}:     {},
		{CPUs: 2, Memory: 2 << 30}:     {CPUs: 8},
		{CPUs: 2, Memory: 3 << 30}:     {CPUs: 8, Memory: 24 << 30},
		{CPUs: 4, Memory: 4 << 30}:     {CPUs: 16, Memory: 32 << 30},
		{CPUs: 64, Memory: 32 << 30}:   {CPUs: 128, Memory: 96 << 30},
		{CPUs: 200, Memory: 300 << 30}: {},
	} {
		assert.Equal(t, want, twoHosts().UsualRoom(size, "pc-q35-7.2"), "%+v", size)
	}
	assert.Zero(t, twoHosts().UsualRoom(api.GuestSize{CPUs: 2, Memory: 3 << 30}, "pc-i440fx-7.2").Memory)
}

func TestCheckRoomNamesTheLargestValue(t *testing.T) {
	require.NoError(t, twoHosts().CheckRoom(api.GuestSize{CPUs: 255, Memory: 256 << 30}))
	for want, room := range map[string]api.GuestSize{
		"at most 256G": {Memory: 1 << 40}, "at most 255, or 288": {CPUs: 300}, "negative": {CPUs: -1},
	} {
		assert.ErrorContains(t, twoHosts().CheckRoom(room), want)
	}
}
