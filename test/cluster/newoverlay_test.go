package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/storage"
	"virtlvm/test/fakevirt"
)

// The host fails after a pull has ended, and before its daemon has seen the overlay in a status file.
func TestUnseenPullIntoANewOverlayRefusesTheStart(t *testing.T) {
	t.Parallel()
	for name, snapshot := range map[string]bool{"snapshot": true, "hot-plug": false} {
		t.Run(name, func(t *testing.T) {
			r := switchRig(t)
			if !snapshot {
				qcow2(t, r.c, "next", "/dev/vg_san/base", "raw")
			}
			require.NoError(t, r.a.Virt.AskForImage(ctx, "vm1", nextDevice, snapshot, func() {
				qcow2(t, r.c, "next", "", "")
				r.a.PowerCut()
			}))
			r.expire()
			define(t, r.b, "vm1", 1, Disk{Path: "next", Format: "qcow2"})
			require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "before virtlvmd had seen the chain")
		})
	}
}

func TestProvisionalLinkEndsWithItsOperation(t *testing.T) {
	t.Parallel()
	for name, operation := range map[string]func(*rig) error{
		"snapshot":        func(r *rig) error { return r.a.Virt.ExternalSnapshot(ctx, "vm1", "vda", nextDevice) },
		"failed snapshot": func(r *rig) error { return r.a.Virt.AskForImage(ctx, "vm1", nextDevice, true, func() {}) },
		"raw disk that contains an overlay": func(r *rig) error {
			return r.a.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "raw"}, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := switchRig(t)
			qcow2(t, r.c, "next", "/dev/vg_san/vm1", "raw")
			require.NoError(t, operation(r))
			r.until("the link is final or removed", func() bool { return !storage.HasProvisionalLink(r.lookUp(nextVolume)) })
		})
	}
}
