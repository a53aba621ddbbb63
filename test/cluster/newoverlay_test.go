package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/storage"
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
				MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/base", "raw")
			}
			require.NoError(t, r.A.Virt.AskForImage(ctx, "vm1", nextDevice, snapshot, func() {
				MakeOverlay(t, r.Cluster, "next", "", "")
				r.A.PowerCut()
			}))
			r.Expire()
			Define(t, r.B, "vm1", 1, Disk{Path: "next", Format: "qcow2"})
			require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "before virtlvmd had seen the chain")
		})
	}
}

// libvirt announces neither the pivot nor the pull, so the new top image must have its link before either.
func TestTargetOfAPivotHasItsLink(t *testing.T) {
	suite.Ordinary(t)
	for name, begin := range map[string]func(*Rig) error{
		"shallow copy": func(r *Rig) error {
			r.RedefineVM1(Disk{Path: "top", Format: "qcow2"})
			MakeOverlay(r.T, r.Cluster, "top", "/dev/vg_san/vm1", "raw")
			r.StartOn(r.A)
			withNextVolume(r)
			return r.A.Virt.AskForImage(ctx, "vm1", nextDevice, false, func() { r.A.PowerCut() })
		},
		"commit": func(r *Rig) error {
			r.RedefineVM1(Disk{Path: "top", Format: "qcow2"})
			r.AddVolume("vg_san", "next", RigSize)
			MakeOverlay(r.T, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
			MakeOverlay(r.T, r.Cluster, "top", nextDevice, "qcow2")
			r.StartOn(r.A)
			defer r.A.PowerCut()
			return r.A.Virt.BlockCommit(ctx, "vm1", "vda", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := NewRig(t)
			r.AddVolume("vg_san", "top", RigSize)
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
	for name, c := range map[string]struct{ open, end func(*Rig) error }{
		"target of a copy": {
			open: func(r *Rig) error { return r.A.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "qcow2") },
			end:  func(r *Rig) error { return r.A.Virt.AbortCopy(ctx, "vm1", "vda") },
		},
		"detached disk": {
			open: func(r *Rig) error {
				return r.A.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "qcow2"}, false)
			},
			end: func(r *Rig) error { return r.A.Virt.Detach(ctx, "vm1", "vdb", false) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			r.AddVolume("vg_san", "base", RigSize)
			_, err := r.A.Run("lvchange", "-asy", "vg_san/base")
			require.NoError(t, err)
			MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/base", "raw")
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
	r := NewRig(t)
	r.AddVolume("vg_san", "low", RigSize)
	r.AddVolume("vg_san", "mid", RigSize)
	MakeOverlay(t, r.Cluster, "low", "/dev/vg_san/vm1", "raw")
	MakeOverlay(t, r.Cluster, "mid", "/dev/vg_san/low", "qcow2")
	r.RedefineVM1(Disk{Path: "mid", Format: "qcow2"})
	r.StartOn(r.A)
	withNextVolume(r)
	MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/mid", "qcow2")
	r.PutFile(r.A, "/srv/top", string(r.Content(nextVolume)))
	MakeOverlay(t, r.Cluster, "next", "", "")
	require.NoError(t, r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", "/srv/top"))
	require.ErrorContains(t, r.A.Virt.BlockCommit(ctx, "vm1", "vda", 2), "commit the top image first")
	require.NoError(t, r.A.Virt.BlockCommit(ctx, "vm1", "vda", 0))
}

func TestCommitIntoAVolumeBelowTwoFilesIsRefused(t *testing.T) {
	suite.Ordinary(t)
	r := NewRig(t)
	r.AddVolume("vg_san", "low", RigSize)
	MakeOverlay(t, r.Cluster, "low", "/dev/vg_san/vm1", "raw")
	r.RedefineVM1(Disk{Path: "low", Format: "qcow2"})
	r.StartOn(r.A)
	withNextVolume(r)
	below := "/dev/vg_san/low"
	for _, file := range []string{"/srv/mid", "/srv/top"} {
		MakeOverlay(t, r.Cluster, "next", below, "qcow2")
		r.PutFile(r.A, file, string(r.Content(nextVolume)))
		MakeOverlay(t, r.Cluster, "next", "", "")
		require.NoError(t, r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", file))
		below = file
	}
	require.ErrorContains(t, r.A.Virt.BlockCommit(ctx, "vm1", "vda", 2), "commit the top image first")
}

func TestProvisionalLinkEndsWithItsOperation(t *testing.T) {
	suite.Ordinary(t)
	for name, operation := range map[string]func(*Rig) error{
		"snapshot":        func(r *Rig) error { return r.A.Virt.ExternalSnapshot(ctx, "vm1", "vda", nextDevice) },
		"failed snapshot": func(r *Rig) error { return r.A.Virt.AskForImage(ctx, "vm1", nextDevice, true, func() {}) },
		"raw disk that contains an overlay": func(r *Rig) error {
			return r.A.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "raw"}, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			MakeOverlay(t, r.Cluster, "next", "/dev/vg_san/vm1", "raw")
			require.NoError(t, operation(r))
			r.Until("the link is final or removed", func() bool { return !storage.HasProvisionalLink(r.LookUp(nextVolume)) })
		})
	}
}
