package guest

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/service/discards"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const (
	debian12  = 7_002_022
	debian13  = 10_000_013
	fixedQEMU = 11_002_000
)

// otherQEMU is a host with a release of QEMU. With zero, its libvirt does not answer.
type otherQEMU struct {
	deps.Virt
	release func() uint64
}

func (o otherQEMU) Platform(ctx context.Context) (platform.Host, error) {
	h, err := o.Virt.Platform(ctx)
	h.QEMU = o.release()
	if h.QEMU == 0 {
		return h, assert.AnError
	}
	return h, err
}

// setQEMU gives kvm-b a release that can be changed, and the other hosts a corrected one.
func setQEMU(r *rig.Rig, release uint64) *cluster.Setting[uint64] {
	onB := &cluster.Setting[uint64]{}
	onB.Set(release)
	r.Adapt = func(h *cluster.Host, d *deps.Deps) {
		d.Virt = otherQEMU{d.Virt, func() uint64 {
			if h == r.B {
				return onB.Get()
			}
			return fixedQEMU
		}}
	}
	return onB
}

// discardsOf lists the discard settings of the first disk of a guest.
func discardsOf(r *rig.Rig, h *cluster.Host, guest string) (names []string) {
	disk, _, _ := strings.Cut(r.DefinitionOf(h, guest), "</disk>")
	for _, match := range regexp.MustCompile(`(discard\w*)=`).FindAllStringSubmatch(disk, -1) {
		names = append(names, match[1])
	}
	return names
}

// copyOfTemplate describes a guest with a qcow2 disk. One that is linked to the raw template would not get discard_no_unref.
func copyOfTemplate(name string) api.GuestCreateArgs {
	return api.GuestCreateArgs{Name: name, Image: "vg_san/base", Memory: 48 << 20}
}

// createWithDiscards creates the registered guest web while all hosts have a corrected QEMU.
func createWithDiscards(t *testing.T) (*rig.Rig, *cluster.Setting[uint64]) {
	r := rig.New(t)
	r.AddTemplate()
	onB := setQEMU(r, fixedQEMU)
	r.Completes(api.KindGuestCreate, copyOfTemplate("web"))
	require.Equal(t, []string{"discard", keepsClusters}, discardsOf(r, r.B, "web"))
	return r, onB
}

// removers returns a function that lets the removers of all hosts work for a while.
func removers(r *rig.Rig) func(time.Duration) {
	all := []*discards.Remover{r.A.Node().DiscardRemover(), r.B.Node().DiscardRemover()}
	return func(d time.Duration) {
		const step = 10 * time.Second
		for ; d > 0; d -= step {
			for _, remover := range all {
				remover.Pass(ctx)
			}
			r.Cluster.Advance(step)
		}
		r.Sync()
	}
}

func generationOf(r *rig.Rig, guest string) uint64 {
	entry, _ := r.A.Node().Registry.Lookup(guest)
	require.Empty(r.T, entry.Guest.Conflicts)
	return entry.Generation
}

func TestNewGuestsGetOnlyProvenDiscards(t *testing.T) {
	suite.Ordinary(t)
	for release, want := range map[uint64][]string{debian12: nil, debian13: {"discard"}, 0: nil} {
		r, onB := createWithDiscards(t)
		onB.Set(release)
		r.Completes(api.KindGuestCreate, copyOfTemplate("next"))
		assert.Equal(t, want, discardsOf(r, r.A, "next"), "%d", release)
	}
}

func TestDiscardsAreRemovedOnceAndAddedOnRequest(t *testing.T) {
	suite.Ordinary(t)
	r, onB := createWithDiscards(t)
	work := removers(r)
	before := generationOf(r, "web")

	onB.Set(0)
	r.Cluster.Advance(time.Hour)
	work(time.Minute)
	assert.Equal(t, before, generationOf(r, "web"), "a silent host is no reason")

	for _, step := range []struct {
		release uint64
		want    []string
	}{{debian13, []string{"discard"}}, {debian12, nil}} {
		onB.Set(step.release)
		r.Cluster.Advance(time.Hour)
		work(2 * time.Minute)
		before++
		assert.Equal(t, before, generationOf(r, "web"))
		assert.Equal(t, step.want, discardsOf(r, r.A, "web"))
		assert.Equal(t, step.want, discardsOf(r, r.B, "web"))
	}
	r.Completes(api.KindGuestSet, api.GuestSetArgs{Guest: "web", TuneDisks: true})
	assert.Empty(t, discardsOf(r, r.A, "web"))

	onB.Set(fixedQEMU)
	r.Completes(api.KindGuestSet, api.GuestSetArgs{Guest: "web", TuneDisks: true})
	work(2 * time.Minute) // kvm-b still remembers the old release
	assert.Equal(t, []string{"discard", keepsClusters}, discardsOf(r, r.B, "web"))
}

func TestOnlyAllowedHostsCostDiscards(t *testing.T) {
	suite.Ordinary(t)
	r, onB := createWithDiscards(t)
	r.Completes(api.KindGuestSet, map[string]any{"guest": "web", "hosts": []string{"kvm-a"}})
	onB.Set(debian12)
	r.Cluster.Advance(time.Hour)
	removers(r)(time.Minute)
	assert.Equal(t, []string{"discard", keepsClusters}, discardsOf(r, r.A, "web"))
}

func TestRunningGuestLosesItsDiscardsAndIsListed(t *testing.T) {
	suite.Ordinary(t)
	r, onB := createWithDiscards(t)
	require.NoError(t, r.A.Virt.Start(ctx, "web"))
	r.Sync()
	onB.Set(debian13)
	r.Cluster.Advance(time.Hour)
	removers(r)(time.Minute)
	assert.Equal(t, []string{"discard"}, discardsOf(r, r.B, "web"))

	report, err := r.A.Node().Discards().Find(ctx)
	require.NoError(t, err)
	require.Len(t, report.Guests, 1)
	assert.Equal(t, []string{"vda"}, report.Guests[0].Running)
	assert.Empty(t, report.Guests[0].Defined)
}

func TestRevertDoesNotBringDiscardsBack(t *testing.T) {
	suite.Ordinary(t)
	r, onB := createWithDiscards(t)
	snapshot := map[string]string{"guest": "web", "name": "one"}
	r.Completes(api.KindSnapshotCreate, snapshot)
	onB.Set(debian12)
	r.Completes(api.KindSnapshotRevert, snapshot)
	assert.Empty(t, discardsOf(r, r.B, "web"))
}

func TestUnregisteredGuestKeepsItsOwnDiscards(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	setQEMU(r, debian12)
	r.RedefineVM1(cluster.Disk{Path: "vm1", Format: "qcow2"})
	r.EditDefinitions(`<driver `, `<driver discard='unmap' `)
	removers(r)(time.Minute)
	r.Completes(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Description: new("text")})
	report, err := r.A.Node().Discards().Find(ctx)
	require.NoError(t, err)
	require.Len(t, report.Guests, 1)
	assert.Equal(t, []string{"vda"}, report.Guests[0].Defined)

	r.Completes(api.KindGuestRegister, rig.VM1Args)
	assert.Empty(t, discardsOf(r, r.A, "vm1"))
}
