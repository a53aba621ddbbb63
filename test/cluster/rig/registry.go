package rig

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/test/cluster"
)

// VM1Definition is the file that defines vm1, below the root of a host.
const VM1Definition = "/etc/libvirt/qemu/vm1.xml"

// The arguments that register vm1, the volume of its record, and the file with its TPM state.
var (
	VM1Args   = api.RegisterArgs{Guest: "vm1"}
	VM1Record = "vg_san/" + model.RecordLV(cluster.UUID(1))
	VM1TPM    = gueststate.LibvirtDir + "/swtpm/" + cluster.UUID(1) + "/tpm2/permall"
)

// Edit defines vm1 with a TPM and an amount of memory that identifies the version.
func (r *Rig) Edit(h *cluster.Host, mib int) {
	r.T.Helper()
	doc := bytes.Replace(cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}), []byte(">48<"), fmt.Appendf(nil, ">%d<", mib), 1)
	_, err := h.Virt.Define(ctx, bytes.Replace(doc, []byte("</devices>"),
		[]byte("<tpm model='tpm-tis'><backend type='emulator'/></tpm></devices>"), 1))
	require.NoError(r.T, err)
}

// NewRegistered has three hosts and vm1, in version 50 with the TPM state "first", registered from kvm-a.
func NewRegistered(t *testing.T) (r *Rig, c *cluster.Host) {
	t.Helper()
	r = New(t, "kvm-c")
	c = r.Cluster.Hosts["kvm-c"]
	r.RemoveDefinition(r.B)
	r.RemoveDefinition(c)
	r.Edit(r.A, 50)
	r.PutFile(r.A, VM1TPM, "first")
	r.SucceedsOn(r.A, api.KindGuestRegister, VM1Args)
	return r, c
}

// Sync lets the running daemons reconcile twice, so that each sees what the others have stored.
func (r *Rig) Sync() {
	for range 2 {
		for _, name := range cluster.SortedKeys(r.Cluster.Hosts) {
			if d := r.Cluster.Hosts[name].Daemon(); d != nil {
				d.Engine.Kick()
				d.Node.Registry.Sync(ctx)
			}
		}
	}
}

// Until syncs while the clock advances.
func (r *Rig) Until(what string, reached func() bool) {
	r.T.Helper()
	for end := time.Now().Add(cluster.Patience); !reached(); r.Cluster.Advance(time.Second) {
		require.True(r.T, time.Now().Before(end), "timed out: %s", what)
		r.Sync()
	}
}

// Registration rescans the registry of a host, and returns the registration of vm1.
func (r *Rig) Registration(h *cluster.Host) *registration.Guest {
	r.T.Helper()
	h.Node().Registry.Rescan(ctx)
	e, ok := h.Node().Registry.Lookup(cluster.UUID(1))
	require.True(r.T, ok)
	require.NoError(r.T, e.Err)
	return e.Guest
}
