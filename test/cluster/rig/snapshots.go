package rig

import (
	"os"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/snapshot"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/test/cluster"
)

// FlattenArgs flattens vg_san/top; see LinkedClone.
var FlattenArgs = api.FlattenArgs{Volume: "vg_san/top"}

// RepairArgs repairs the snapshots of vm1.
var RepairArgs = api.SnapshotRepairArgs{Guest: "vm1"}

// LinkedClone makes vm1 use vg_san/top above the template vg_san/vm1. All definitions declare the chain.
func LinkedClone(r *Rig, thin bool) *DiskModel {
	m := NewDiskModel(r, "raw")
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
	m.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/vm1", Format: "raw"})
	m.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/vm1", Format: "qcow2", Thin: thin})
	m.DeclareChain(api.Image{Path: "/dev/vg_san/top", Format: "qcow2"}, api.Image{Path: "/dev/vg_san/vm1", Format: "raw"})
	m.Write(1, 512, 1<<16)
	return m
}

// DeclareChain defines vm1 on all hosts with vg_san/top as its disk and the given chain.
func (r *Rig) DeclareChain(images ...api.Image) {
	doc, err := domainedit.WithChains(cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "top"}), "vm1",
		map[string][]api.Image{"vda": images})
	require.NoError(r.T, err)
	for _, h := range r.Cluster.Hosts {
		_, err := h.Virt.Define(ctx, doc)
		require.NoError(r.T, err)
	}
}

// SnapshotOfVM1 returns the arguments that name a snapshot of vm1.
func SnapshotOfVM1(name string) api.GuestSnapshotArgs {
	return api.GuestSnapshotArgs{Guest: "vm1", Name: name}
}

// WithSnapshot gives vm1 the snapshot one.
func WithSnapshot(r *Rig) { r.Completes(api.KindSnapshotCreate, SnapshotOfVM1("one")) }

// ListedSnapshots returns the snapshots of vm1 as a host lists them.
func (r *Rig) ListedSnapshots(h *cluster.Host) []api.GuestSnapshot {
	r.T.Helper()
	all, err := snapshot.Lister(r.Deps(h.Daemon(), &Killer{}))(ctx, "vm1")
	require.NoError(r.T, err)
	return all
}

// Declared returns the volumes of each disk in the definition of vm1, top first.
func (r *Rig) Declared(h *cluster.Host) (disks [][]string) {
	r.T.Helper()
	doc, err := os.ReadFile(h.Dir + "/etc/libvirt/qemu/vm1.xml")
	require.NoError(r.T, err)
	dom, err := domain.Parse(doc)
	require.NoError(r.T, err)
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

// LinearSnapshots checks that vm1 has n snapshots in a row, and that no other volume is left.
func (r *Rig) LinearSnapshots(h *cluster.Host, n int) {
	r.T.Helper()
	all := r.ListedSnapshots(h)
	require.Len(r.T, all, n)
	for _, s := range all {
		assert.Empty(r.T, s.Problem)
	}
	disks := r.Declared(h)
	for _, volumes := range disks {
		require.Len(r.T, volumes, n+1)
		for i, name := range volumes {
			v, err := h.Engine().Lookup(ctx, name)
			require.NoError(r.T, err)
			assert.Equal(r.T, i > 0, v.Frozen() || v.HasTag(model.TagSuperseded), name)
		}
	}
	volumes, err := h.Engine().Inventory(ctx, "vg_san")
	require.NoError(r.T, err)
	assert.Len(r.T, volumes, len(disks)*(n+1)+min(n, 1))
	assert.Empty(r.T, h.Engine().Holding())
}

// Mergeable gives vm1 the snapshot one on real images.
func Mergeable(r *Rig) { NewDiskModel(r, "raw").Snapshot("one") }

// Exclude marks the second disk of vm1 snapshot='no'.
func (r *Rig) Exclude() { r.EditDefinitions(`(?s)(</disk>.*?<disk) `, "$1 snapshot='no' ") }
