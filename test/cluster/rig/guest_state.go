package rig

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
)

// The files in which vm1 has its NVRAM and its TPM state; see WithGuestState.
const (
	ColdNVRAM  = "/var/lib/libvirt/qemu/nvram/vm1_VARS.qcow2"
	ColdTPMDir = "/var/lib/libvirt/swtpm/11111111-2222-4333-8444-000000000001"
	ColdTPM    = ColdTPMDir + "/tpm2/tpm2-00.permall"
)

// EmulatedTPM returns the element of an emulated TPM whose backend has the given children.
func EmulatedTPM(children string) string {
	return "<tpm><backend type='emulator' version='2.0'>" + children + "</backend></tpm>"
}

// WithGuestState defines vm1 on host a only, with NVRAM and TPM state.
func WithGuestState(r *Rig) {
	require.NoError(r.T, r.B.Virt.UndefineStopped(ctx, "vm1"))
	r.ExtendVM1(r.A, "<nvram format='qcow2'>"+ColdNVRAM+"</nvram>", EmulatedTPM(""))
	r.PutFile(r.A, ColdNVRAM, "variables")
	r.PutFile(r.A, ColdTPM, "seed")
	r.PutFile(r.A, "/usr/bin/swtpm", "")
	r.PutFile(r.B, "/usr/bin/swtpm", "")
}

// NewWithGuestState is New, followed by WithGuestState.
func NewWithGuestState(t *testing.T) *Rig {
	r := New(t)
	WithGuestState(r)
	return r
}

// HasGuest asserts that vm1 is defined on a host, with its NVRAM and its TPM state.
func (r *Rig) HasGuest(h *cluster.Host) {
	const tpm = "seed"
	r.T.Helper()
	assert.True(r.T, r.IsDefined(h))
	assert.Equal(r.T, "variables", cluster.HostFile(h, ColdNVRAM))
	assert.Equal(r.T, tpm, cluster.HostFile(h, ColdTPM))
}
