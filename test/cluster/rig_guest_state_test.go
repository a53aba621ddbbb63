package cluster

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	coldNVRAM  = "/var/lib/libvirt/qemu/nvram/vm1_VARS.qcow2"
	coldTPMDir = "/var/lib/libvirt/swtpm/11111111-2222-4333-8444-000000000001"
	coldTPM    = coldTPMDir + "/tpm2/tpm2-00.permall"
)

func emulatedTPM(children string) string {
	return "<tpm><backend type='emulator' version='2.0'>" + children + "</backend></tpm>"
}

// withGuestState defines vm1 on host a only, with NVRAM and TPM state.
func withGuestState(r *rig) {
	require.NoError(r.t, r.b.Virt.UndefineStopped(ctx, "vm1"))
	r.extendVM1(r.a, "<nvram format='qcow2'>"+coldNVRAM+"</nvram>", emulatedTPM(""))
	r.putFile(r.a, coldNVRAM, "variables")
	r.putFile(r.a, coldTPM, "seed")
	r.putFile(r.a, "/usr/bin/swtpm", "")
	r.putFile(r.b, "/usr/bin/swtpm", "")
}

func coldRig(t *testing.T) *rig {
	r := newRig(t)
	withGuestState(r)
	return r
}

// hasGuest asserts that vm1 is defined on a host, with its NVRAM and its TPM state.
func (r *rig) hasGuest(h *Host) {
	const tpm = "seed"
	r.t.Helper()
	assert.True(r.t, r.isDefined(h))
	assert.Equal(r.t, "variables", hostFile(h, coldNVRAM))
	assert.Equal(r.t, tpm, hostFile(h, coldTPM))
}
