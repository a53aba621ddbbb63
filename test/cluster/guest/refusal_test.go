package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestRefusalNamesAllHostsAndSteps(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	addBridge(t, r.A, "0")
	addBridge(t, r.B, "0")
	_, err := r.Ask(r.A, api.KindGuestCreate, rig.CreateArgs(func(a *api.GuestCreateArgs) { a.Networks = []string{"br0,vlan=7"} }))
	require.Error(t, err)
	for _, host := range []string{"kvm-a", "kvm-b"} {
		assert.Contains(t, err.Error(), "'ssh "+host+" ip link set br0 type bridge vlan_filtering 1'")
	}

	setPlatform(r, nil, func(h *platform.Host) { h.UEFI, h.TPM = false, false }, "default")
	_, err = r.Ask(r.A, api.KindGuestCreate, rig.CreateArgs(func(a *api.GuestCreateArgs) { a.OS = "windows" }))
	require.Error(t, err)
	assert.Regexp(t, "kvm-a and kvm-b has no UEFI firmware.*kvm-a and kvm-b cannot emulate a TPM", err.Error())
}
