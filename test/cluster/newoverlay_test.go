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

// libvirt announces neither the pivot nor the pull, so the new top image must have its link before either.
func TestTargetOfAPivotHasItsLink(t *testing.T) {
	suite.Ordinary(t)
	for name, begin := range map[string]func(*rig) error{
		"shallow copy": func(r *rig) error {
			r.redefineVM1(Disk{Path: "top", Format: "qcow2"})
			qcow2(r.t, r.c, "top", "/dev/vg_san/vm1", "raw")
			r.startOn(r.a)
			r.withNextVolume()
			return r.a.Virt.AskForImage(ctx, "vm1", nextDevice, false, func() { r.a.PowerCut() })
		},
		"commit": func(r *rig) error {
			r.redefineVM1(Disk{Path: "top", Format: "qcow2"})
			r.volume("vg_san", "next", rigSize)
			qcow2(r.t, r.c, "next", "/dev/vg_san/vm1", "raw")
			qcow2(r.t, r.c, "top", nextDevice, "qcow2")
			r.startOn(r.a)
			defer r.a.PowerCut()
			return r.a.Virt.BlockCommit(ctx, "vm1", "vda", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.volume("vg_san", "top", rigSize)
			require.NoError(t, begin(r))
			r.expire()
			v, err := r.b.Engine().Lookup(ctx, nextVolume)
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
	for name, c := range map[string]struct{ open, end func(*rig) error }{
		"target of a copy": {
			open: func(r *rig) error { return r.a.Virt.BlockCopy(ctx, "vm1", "vda", nextDevice, "qcow2") },
			end:  func(r *rig) error { return r.a.Virt.AbortCopy(ctx, "vm1", "vda") },
		},
		"detached disk": {
			open: func(r *rig) error {
				return r.a.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "qcow2"}, false)
			},
			end: func(r *rig) error { return r.a.Virt.Detach(ctx, "vm1", "vdb", false) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			r.volume("vg_san", "base", rigSize)
			_, err := r.a.Run("lvchange", "-asy", "vg_san/base")
			require.NoError(t, err)
			qcow2(t, r.c, "next", "/dev/vg_san/base", "raw")
			inForce := func() bool {
				link, found, err := storage.LinkOf(r.lookUp(nextVolume))
				return err == nil && found && !link.Provisional && !link.Entrusted
			}
			require.NoError(t, c.open(r))
			r.until("the link is in force", inForce)
			require.NoError(t, c.end(r))
			r.until("the header overrules the link", func() bool { return !inForce() })
		})
	}
}

func TestCommitBelowAFileIsRefused(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "low", rigSize)
	r.volume("vg_san", "mid", rigSize)
	qcow2(t, r.c, "low", "/dev/vg_san/vm1", "raw")
	qcow2(t, r.c, "mid", "/dev/vg_san/low", "qcow2")
	r.redefineVM1(Disk{Path: "mid", Format: "qcow2"})
	r.startOn(r.a)
	r.withNextVolume()
	qcow2(t, r.c, "next", "/dev/vg_san/mid", "qcow2")
	r.putFile(r.a, "/srv/top", string(r.content(nextVolume)))
	qcow2(t, r.c, "next", "", "")
	require.NoError(t, r.a.Virt.ExternalSnapshot(ctx, "vm1", "vda", "/srv/top"))
	require.ErrorContains(t, r.a.Virt.BlockCommit(ctx, "vm1", "vda", 2), "commit the top image first")
	require.NoError(t, r.a.Virt.BlockCommit(ctx, "vm1", "vda", 0))
}

func TestCommitIntoAVolumeBelowTwoFilesIsRefused(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "low", rigSize)
	qcow2(t, r.c, "low", "/dev/vg_san/vm1", "raw")
	r.redefineVM1(Disk{Path: "low", Format: "qcow2"})
	r.startOn(r.a)
	r.withNextVolume()
	below := "/dev/vg_san/low"
	for _, file := range []string{"/srv/mid", "/srv/top"} {
		qcow2(t, r.c, "next", below, "qcow2")
		r.putFile(r.a, file, string(r.content(nextVolume)))
		qcow2(t, r.c, "next", "", "")
		require.NoError(t, r.a.Virt.ExternalSnapshot(ctx, "vm1", "vda", file))
		below = file
	}
	require.ErrorContains(t, r.a.Virt.BlockCommit(ctx, "vm1", "vda", 2), "commit the top image first")
}

func TestProvisionalLinkEndsWithItsOperation(t *testing.T) {
	suite.Ordinary(t)
	for name, operation := range map[string]func(*rig) error{
		"snapshot":        func(r *rig) error { return r.a.Virt.ExternalSnapshot(ctx, "vm1", "vda", nextDevice) },
		"failed snapshot": func(r *rig) error { return r.a.Virt.AskForImage(ctx, "vm1", nextDevice, true, func() {}) },
		"raw disk that contains an overlay": func(r *rig) error {
			return r.a.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: nextDevice, Target: "vdb", Format: "raw"}, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := switchRig(t)
			qcow2(t, r.c, "next", "/dev/vg_san/vm1", "raw")
			require.NoError(t, operation(r))
			r.until("the link is final or removed", func() bool { return !storage.HasProvisionalLink(r.lookUp(nextVolume)) })
		})
	}
}
