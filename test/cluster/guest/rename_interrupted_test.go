package guest

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// afterRenameOn calls interrupt once, when the libvirt of a host has renamed a guest.
func afterRenameOn(r *rig.Rig, h *cluster.Host, interrupt func(*cluster.Daemon)) (reached *atomic.Bool) {
	reached = &atomic.Bool{}
	r.Cluster.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
		renamed := d.Host == h && p.What == "libvirt domrename" && p.After
		if renamed && !reached.Swap(true) {
			interrupt(d)
		}
	})
	return reached
}

func TestRenameRemovesFormerNVRAMAfterACrash(t *testing.T) {
	suite.Ordinary(t)
	for name, registered := range map[string]bool{"registered": true, "unregistered": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			withNVRAM(r)
			if registered {
				r.Completes(api.KindGuestRegister, rig.VM1Args)
			}
			r.PutFile(r.B, rig.ColdNVRAM+".replaced-conflict.1", "kept")

			crashed := afterRenameOn(r, r.B, func(d *cluster.Daemon) { d.Kill() })
			r.Completes(api.KindGuestRename, rig.RenameVM1)
			require.True(t, crashed.Load())
			r.B.StartDaemon()

			hasNewName(r)
			assert.NoFileExists(t, r.B.Dir+rig.ColdNVRAM+".replaced-conflict.1")
		})
	}
}

func TestRegisteredRenameRemovesFormerNVRAMAfterAnError(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withNVRAM(r)
	r.Completes(api.KindGuestRegister, rig.VM1Args)
	afterRenameOn(r, r.B, func(*cluster.Daemon) { r.B.LibvirtFault.Set(api.NewError(api.KindUnreachable, "libvirt is down")) })
	r.Completes(api.KindGuestRename, rig.RenameVM1)
	assert.Equal(t, "variables", cluster.HostFile(r.B, rig.ColdNVRAM), "the definition still has that path")

	r.B.LibvirtFault.Set(nil)
	r.Until("kvm-b has the definition", func() bool { return r.B.Node().Registry.Problem(cluster.UUID(1)) == "" })
	hasNewName(r)
}

// The definition of the new guest names no path, as libvirt may choose that only at the start.
func TestInterruptedRenameSparesANewGuestOfTheFormerName(t *testing.T) {
	suite.Ordinary(t)
	for name, registered := range map[string]bool{"registered": true, "unregistered": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			for _, h := range r.Cluster.Hosts {
				defineUEFI(r, h, 1, "code.fd", vm1Vars)
				r.PutFile(h, vm1Vars, "variables")
			}
			if registered {
				r.Completes(api.KindGuestRegister, rig.VM1Args)
			}
			afterRenameOn(r, r.B, func(d *cluster.Daemon) { d.Kill() })
			r.Completes(api.KindGuestRename, rig.RenameVM1)

			cluster.Define(t, r.B, "vm1", 2)
			r.PutFile(r.B, vm1Vars, "of the new guest")
			r.B.StartDaemon()
			r.Sync()
			assert.Equal(t, "of the new guest", cluster.HostFile(r.B, vm1Vars))
		})
	}
}
