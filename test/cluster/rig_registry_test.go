package cluster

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
)

const vm1Definition = "/etc/libvirt/qemu/vm1.xml"

var (
	vm1Args   = api.RegisterArgs{Guest: "vm1"}
	vm1Record = "vg_san/" + model.RecordLV(UUID(1))
	vm1TPM    = gueststate.LibvirtDir + "/swtpm/" + UUID(1) + "/tpm2/permall"
)

// edit defines vm1 with a TPM and an amount of memory that identifies the version.
func (r *rig) edit(h *Host, mib int) {
	r.t.Helper()
	doc := bytes.Replace(XML("vm1", UUID(1), Disk{Path: "vm1"}), []byte(">48<"), fmt.Appendf(nil, ">%d<", mib), 1)
	_, err := h.Virt.Define(ctx, bytes.Replace(doc, []byte("</devices>"), []byte("<tpm model='tpm-tis'><backend type='emulator'/></tpm></devices>"), 1))
	require.NoError(r.t, err)
}

// registeredRig has three hosts and vm1, in version 50 with the TPM state "first", registered from kvm-a.
func registeredRig(t *testing.T) (r *rig, c *Host) {
	t.Helper()
	r = newRig(t, "kvm-c")
	c = r.c.Hosts["kvm-c"]
	r.undefine(r.b)
	r.undefine(c)
	r.edit(r.a, 50)
	r.putFile(r.a, vm1TPM, "first")
	r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
	return r, c
}

// sync lets the running daemons reconcile twice, so that each sees what the others have stored.
func (r *rig) sync() {
	for range 2 {
		for _, name := range sortedKeys(r.c.Hosts) {
			if d := r.c.Hosts[name].Daemon(); d != nil {
				d.engine.Kick()
				d.Node.Registry.Sync(ctx)
			}
		}
	}
}

// until syncs while the clock advances.
func (r *rig) until(what string, reached func() bool) {
	r.t.Helper()
	for end := time.Now().Add(patience); !reached(); r.c.Advance(time.Second) {
		require.True(r.t, time.Now().Before(end), "timed out: %s", what)
		r.sync()
	}
}

func (r *rig) registration(h *Host) *registration.Guest {
	r.t.Helper()
	h.Node().Registry.Rescan(ctx)
	e, ok := h.Node().Registry.Lookup(UUID(1))
	require.True(r.t, ok)
	require.NoError(r.t, e.Err)
	return e.Guest
}
