package volume

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// The host fails after a pull has ended, and before its daemon has seen the overlay in a status file.
func TestUnseenPullIntoANewOverlayRefusesTheStart(t *testing.T) {
	suite.Ordinary(t)
	for name, snapshot := range map[string]bool{"snapshot": true, "hot-plug": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			if !snapshot {
				cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/base", "raw")
			}
			require.NoError(t, r.A.Virt.AskForImage(ctx, "vm1", nextDevice, snapshot, func() {
				cluster.MakeOverlay(t, r.Cluster, "next", "", "")
				r.A.PowerCut()
			}))
			r.Expire()
			cluster.Define(t, r.B, "vm1", 1, cluster.Disk{Path: "next", Format: "qcow2"})
			require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "before virtlvmd had seen the chain")
		})
	}
}

// libvirt announces neither the pivot nor the pull, so the new top image must have its link before either.
func TestTargetOfAPivotHasItsLink(t *testing.T) {
	suite.Ordinary(t)
	for name, begin := range map[string]func(*rig.Rig) error{
		"shallow copy": func(r *rig.Rig) error {
			r.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
			cluster.MakeOverlay(r.T, r.Cluster, "top", "/dev/vg_san/vm1", "raw")
			r.StartOn(r.A)
			withNextVolume(r)
			return r.A.Virt.AskForImage(ctx, "vm1", nextDevice, false, func() { r.A.PowerCut() })
		},
		"commit": func(r *rig.Rig) error {
			r.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
			r.AddVolume("vg_san", "next", rig.Size)
			cluster.MakeOverlay(r.T, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
			cluster.MakeOverlay(r.T, r.Cluster, "top", nextDevice, "qcow2")
			r.StartOn(r.A)
			defer r.A.PowerCut()
			return r.A.Virt.BlockCommit(ctx, "vm1", "vda", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			r.AddVolume("vg_san", "top", rig.Size)
			require.NoError(t, begin(r))
			r.Expire()
			v, err := r.B.Engine().Lookup(ctx, nextVolume)
			require.NoError(t, err)
			_, found, err := storage.LinkOf(v)
			require.NoError(t, err)
			require.True(t, found)
		})
	}
}

// A link that stayed in force would put the former backing image under any image that is later written to the volume.
func TestHeaderOverrulesTheLinkOfAClosedVolume(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct{ open, end func(*rig.Rig) error }{
		"target of a copy": {
			open: func(r *rig.Rig) error { return r.A.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "qcow2") },
			end:  func(r *rig.Rig) error { return r.A.Virt.AbortCopy(ctx, "vm1", "vda") },
		},
		"detached disk": {
			open: func(r *rig.Rig) error {
				return r.A.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "qcow2"}, false)
			},
			end: func(r *rig.Rig) error { return r.A.Virt.Detach(ctx, "vm1", "vdb", false) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			r.AddVolume("vg_san", "base", rig.Size)
			_, err := r.A.Run("lvchange", "-asy", "vg_san/base")
			require.NoError(t, err)
			cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/base", "raw")
			inForce := func() bool {
				link, found, err := storage.LinkOf(r.LookUp(nextVolume))
				return err == nil && found && !link.Provisional && !link.Entrusted
			}
			require.NoError(t, c.open(r))
			r.Until("the link is in force", inForce)
			require.NoError(t, c.end(r))
			r.Until("the header overrules the link", func() bool { return !inForce() })
		})
	}
}

func TestCommitBelowAFileIsRefused(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "low", rig.Size)
	r.AddVolume("vg_san", "mid", rig.Size)
	cluster.MakeOverlay(t, r.Cluster, "low", "/dev/vg_san/vm1", "raw")
	cluster.MakeOverlay(t, r.Cluster, "mid", "/dev/vg_san/low", "qcow2")
	r.RedefineVM1(cluster.Disk{Path: "mid", Format: "qcow2"})
	r.StartOn(r.A)
	withNextVolume(r)
	cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/mid", "qcow2")
	r.PutFile(r.A, "/srv/top", string(r.Content(nextVolume)))
	cluster.MakeOverlay(t, r.Cluster, "next", "", "")
	require.NoError(t, r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", "/srv/top"))
	require.ErrorContains(t, r.A.Virt.BlockCommit(ctx, "vm1", "vda", 2), "commit the top image first")
	require.NoError(t, r.A.Virt.BlockCommit(ctx, "vm1", "vda", 0))
}

func TestCommitIntoAVolumeBelowTwoFilesIsRefused(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "low", rig.Size)
	cluster.MakeOverlay(t, r.Cluster, "low", "/dev/vg_san/vm1", "raw")
	r.RedefineVM1(cluster.Disk{Path: "low", Format: "qcow2"})
	r.StartOn(r.A)
	withNextVolume(r)
	below := "/dev/vg_san/low"
	for _, file := range []string{"/srv/mid", "/srv/top"} {
		cluster.MakeOverlay(t, r.Cluster, "next", below, "qcow2")
		r.PutFile(r.A, file, string(r.Content(nextVolume)))
		cluster.MakeOverlay(t, r.Cluster, "next", "", "")
		require.NoError(t, r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", file))
		below = file
	}
	require.ErrorContains(t, r.A.Virt.BlockCommit(ctx, "vm1", "vda", 2), "commit the top image first")
}

func TestProvisionalLinkEndsWithItsOperation(t *testing.T) {
	suite.Ordinary(t)
	for name, operation := range map[string]func(*rig.Rig) error{
		"snapshot":        func(r *rig.Rig) error { return r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", nextDevice) },
		"failed snapshot": func(r *rig.Rig) error { return r.A.Virt.AskForImage(ctx, "vm1", nextDevice, true, func() {}) },
		"raw disk that contains an overlay": func(r *rig.Rig) error {
			return r.A.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "raw"}, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			cluster.MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
			require.NoError(t, operation(r))
			r.Until("the link is final or removed", func() bool { return !storage.HasProvisionalLink(r.LookUp(nextVolume)) })
		})
	}
}
