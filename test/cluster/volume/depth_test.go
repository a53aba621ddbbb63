package volume

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/service/monitor"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// Versions of libvirt.
const (
	debian12 uint64 = 9_000_000
	debian13 uint64 = 11_003_000
)

func useLibvirt(r *rig.Rig, version uint64, hosts ...*cluster.Host) {
	for _, h := range hosts {
		r.Libvirts.Store(h.Name, version)
	}
}

// stack puts overlays on vg_san/vm1 until the chain has some images, and returns the top one.
func stack(r *rig.Rig, images int) string {
	top, format := "vm1", "raw"
	for i := 2; i <= images; i++ {
		header := san.Qcow2Image(rig.Size, "/dev/vg_san/"+top, format)
		top, format = fmt.Sprint("layer", i), "qcow2"
		r.AddVolume("vg_san", top, rig.Size)
		require.NoError(r.T, os.WriteFile(r.Data("vg_san/"+top), header, 0o600))
	}
	return top
}

func chainAlarms(r *rig.Rig) []api.Alarm {
	guests := r.A.Node().GuestMonitor()
	sources := guests.Sources()
	i := slices.IndexFunc(sources, func(s monitor.Source) bool { return s.Name == "chains" })
	problems, err := sources[i].Find(ctx)
	require.NoError(r.T, err)
	return alarm.Render(r.A.Name, problems...)
}

func TestSnapshotNeedsAChainThatAllHostsCanRun(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.RedefineVM1(cluster.Disk{Path: stack(r, chain.PortableDepth-1), Format: "qcow2"})
	r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
	assert.Empty(t, chainAlarms(r))
	two := rig.SnapshotOfVM1("two")
	r.Rejects(api.KindSnapshotCreate, two, "chain of 21 images, but libvirt 11.3 on kvm-a supports only 20")

	useLibvirt(r, debian12, r.A)
	r.Rejects(api.KindSnapshotCreate, two, "libvirt 11.3 on kvm-b supports only 20")
	useLibvirt(r, debian12, r.B)
	r.B.Release.Set(cluster.RefusedRelease)
	r.Rejects(api.KindSnapshotCreate, two, "cannot read the release of kvm-b")
	r.B.Release.Set("")
	r.Completes(api.KindSnapshotCreate, two)
	assert.Empty(t, chainAlarms(r))

	useLibvirt(r, debian13, r.B)
	alarms := chainAlarms(r)
	require.Len(t, alarms, 1)
	assert.Contains(t, alarm.Text(alarms[0]), "disk vda has 21 images, but libvirt 11.3 on kvm-b supports only 20")
	assert.Contains(t, alarm.Text(alarms[0]), "'virtlvm snapshot delete vm1 one'")

	r.Completes(api.KindSnapshotRevert, two) // the chain gets no longer
	r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
	assert.Empty(t, chainAlarms(r))
	r.Rejects(api.KindSnapshotRevert, two, "chain of 21 images")
}

func TestOverlayNeedsAChainThatAllHostsCanRun(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	top := stack(r, chain.PortableDepth)
	r.RedefineVM1(cluster.Disk{Path: top, Format: "qcow2"})
	r.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/" + top})
	const refusal = "an overlay on vg_san/layer20 would have a backing chain of 21 images"
	overlay := api.CreateArgs{Volume: "vg_san/top", Format: "qcow2", Backing: "vg_san/" + top}
	r.Rejects(api.KindVolumeCreate, overlay, refusal)
	r.Rejects(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "vm2", Linked: true}, refusal)
	r.Rejects(api.KindGuestCreate, api.GuestCreateArgs{Name: "vm2", Image: "vg_san/" + top, Linked: true}, refusal)

	useLibvirt(r, debian12, r.A, r.B)
	r.Completes(api.KindVolumeCreate, overlay)
}
