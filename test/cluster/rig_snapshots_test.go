package cluster

import (
	"os"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/snapshot"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
)

var flattenArgs = api.FlattenArgs{Volume: "vg_san/top"}

var repairArgs = api.SnapshotRepairArgs{Guest: "vm1"}

// linkedClone makes vm1 use vg_san/top above the template vg_san/vm1. All definitions declare the chain.
func linkedClone(r *rig, thin bool) *diskModel {
	m := newDiskModel(r, "raw")
	m.redefineVM1(Disk{Path: "top", Format: "qcow2"})
	m.completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/vm1", Format: "raw"})
	m.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/vm1", Format: "qcow2", Thin: thin})
	m.declareChain(api.Image{Path: "/dev/vg_san/top", Format: "qcow2"}, api.Image{Path: "/dev/vg_san/vm1", Format: "raw"})
	m.write(1, 512, 1<<16)
	return m
}

func (r *rig) declareChain(images ...api.Image) {
	doc, err := derive.WithChains(XML("vm1", UUID(1), Disk{Path: "top"}), "vm1", map[string][]api.Image{"vda": images})
	require.NoError(r.t, err)
	for _, h := range r.c.Hosts {
		_, err := h.Virt.Define(ctx, doc)
		require.NoError(r.t, err)
	}
}

func ofVM1(name string) api.GuestSnapshotArgs { return api.GuestSnapshotArgs{Guest: "vm1", Name: name} }

func withSnapshot(r *rig) { r.completes(api.KindSnapshotCreate, ofVM1("one")) }

func (r *rig) listed(h *Host) []api.GuestSnapshot {
	r.t.Helper()
	all, err := snapshot.Lister(r.deps(h.Daemon(), &killer{}))(ctx, "vm1")
	require.NoError(r.t, err)
	return all
}

// declared returns the volumes of each disk in the definition of vm1, top first.
func (r *rig) declared(h *Host) (disks [][]string) {
	r.t.Helper()
	doc, err := os.ReadFile(h.dir + "/etc/libvirt/qemu/vm1.xml")
	require.NoError(r.t, err)
	dom, err := domain.Parse(doc)
	require.NoError(r.t, err)
	for _, d := range dom.Disks {
		var volumes []string
		for _, image := range d.Images() {
			volumes = append(volumes, strings.TrimPrefix(image.Source.Path, "/dev/"))
		}
		if d.Drive() {
			disks = append(disks, volumes)
		}
	}
	return disks
}

// linearSnapshots checks that vm1 has n snapshots in a row, and that no other volume is left.
func (r *rig) linearSnapshots(h *Host, n int) {
	r.t.Helper()
	all := r.listed(h)
	require.Len(r.t, all, n)
	for _, s := range all {
		assert.Empty(r.t, s.Problem)
	}
	disks := r.declared(h)
	for _, volumes := range disks {
		require.Len(r.t, volumes, n+1)
		for i, name := range volumes {
			v, err := h.Engine().Lookup(ctx, name)
			require.NoError(r.t, err)
			assert.Equal(r.t, i > 0, v.Frozen() || v.HasTag(model.TagSuperseded), name)
		}
	}
	volumes, err := h.Engine().Inventory(ctx, "vg_san")
	require.NoError(r.t, err)
	assert.Len(r.t, volumes, len(disks)*(n+1)+min(n, 1))
	assert.Empty(r.t, h.Engine().Holding())
}

// mergeable gives vm1 the snapshot one on real images.
func mergeable(r *rig) { newDiskModel(r, "raw").snapshot("one") }

// exclude marks the second disk of vm1 snapshot='no'.
func (r *rig) exclude() { r.editDefinitions(`(?s)(</disk>.*?<disk) `, "$1 snapshot='no' ") }
