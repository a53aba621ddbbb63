package move

import (
	"context"
	"io"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// mirrors has the block copies of one guest, which catch up only when a test says so.
type mirrors struct {
	mu      sync.Mutex
	limits  map[string]int64 // in MiB/s, by target
	backlog map[string]int64 // in bytes, of a mirror that has caught up before
}

func newMirrors() *mirrors { return &mirrors{limits: map[string]int64{}, backlog: map[string]int64{}} }

func (m *mirrors) adapt(_ *cluster.Host, d *deps.Deps) { d.Virt = limitedVirt{d.Virt, m} }

func (m *mirrors) set(values map[string]int64, target string, value int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	values[target] = value
}

// settledLimits gives the command time to notice a change.
func (m *mirrors) settledLimits() map[string]int64 {
	time.Sleep(time.Minute)
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.limits)
}

type limitedVirt struct {
	deps.Virt
	*mirrors
}

func (v limitedVirt) BlockCopy(ctx context.Context, uuid, target, device, format string, bandwidth int64, backing ...string) error {
	v.set(v.limits, target, bandwidth/deps.Mebibyte)
	return v.Virt.BlockCopy(ctx, uuid, target, device, format, bandwidth, backing...)
}

func (v limitedVirt) LimitBlockJob(_ context.Context, _, target string, bandwidth int64) error {
	v.set(v.limits, target, bandwidth/deps.Mebibyte)
	return nil
}

func (v limitedVirt) BlockJob(_ context.Context, _, target string) (rpc.BlockJob, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return rpc.BlockJob{Found: true, Copy: true, End: v.backlog[target], Bandwidth: v.limits[target] * deps.Mebibyte}, nil
}

func beginMove(s *rig.BackupSim, args api.GuestMoveArgs) {
	_, err := s.A.Node().Commands().Request(ctx, command.NewRequest(api.KindGuestMove, "", args), "operator uid 0")
	require.NoError(s.T, err)
}

func TestIdleMirrorLeavesItsBandwidthToTheOthers(t *testing.T) {
	suite.Ordinary(t)
	m := newMirrors()
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		var disks []cluster.Disk
		for _, name := range []string{"one", "two", "three"} {
			s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + name, Size: 1 << 20})
			disks = append(disks, cluster.Disk{Path: name})
		}
		cluster.Define(t, s.A, "vm1", 1, disks...)
		require.NoError(t, s.A.Virt.Start(ctx, "vm1"))
		beginMove(s, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Bandwidth: 120})
		assert.Equal(t, map[string]int64{"vda": 40, "vdb": 40, "vdc": 40}, m.settledLimits())

		require.NoError(t, s.A.Virt.CatchUp(ctx, "vm1", "vdc"))
		assert.Equal(t, map[string]int64{"vda": 60, "vdb": 60, "vdc": 40}, m.settledLimits())

		m.set(m.backlog, "vdc", 1<<20)
		assert.Equal(t, map[string]int64{"vda": 40, "vdb": 40, "vdc": 40}, m.settledLimits(), "the guest writes to the third disk")

		m.set(m.limits, "vdb", 7)
		m.set(m.backlog, "vdc", 0)
		assert.Equal(t, map[string]int64{"vda": 60, "vdb": 7, "vdc": 40}, m.settledLimits(), "a limit from virsh stays")
	}, m.adapt)
}

func TestMirrorGetsTheBandwidthOfCopiedImages(t *testing.T) {
	suite.Ordinary(t)
	m := newMirrors()
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		populate(s)
		release := make(chan struct{})
		jobs := s.Jobs["kvm-a"]
		run := jobs.Run
		jobs.Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
			<-release
			return run(ctx, argv, stdout, stderr)
		}
		beginMove(s, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Backing: true, Bandwidth: 120})
		assert.Equal(t, map[string]int64{"vda": 60}, m.settledLimits())

		close(release)
		assert.Equal(t, map[string]int64{"vda": 120}, m.settledLimits())
	}, m.adapt)
}
