package move

import (
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// mirrors has the limits of a guest's block copies, which catch up only when a test says so.
type mirrors struct {
	mu     sync.Mutex
	limits map[string]int64 // in bytes per second, by target
}

func (m *mirrors) adapt(_ *cluster.Host, d *deps.Deps) { d.Virt = limitedVirt{d.Virt, m} }

func (m *mirrors) set(target string, limit int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.limits[target] = limit
}

// settledLimits gives the command time to notice a change, and returns the limits in MiB/s.
func (m *mirrors) settledLimits() map[string]int64 {
	time.Sleep(time.Minute)
	m.mu.Lock()
	defer m.mu.Unlock()
	rounded := map[string]int64{}
	for target, limit := range m.limits {
		rounded[target] = (limit + 1) / managedlv.Mebibyte
	}
	return rounded
}

type limitedVirt struct {
	deps.Virt
	*mirrors
}

func (v limitedVirt) BlockCopy(ctx context.Context, uuid, target, device, format string, bandwidth int64, backing ...string) error {
	v.set(target, bandwidth)
	return v.Virt.BlockCopy(ctx, uuid, target, device, format, bandwidth, backing...)
}

func (v limitedVirt) LimitBlockJob(_ context.Context, _, target string, bandwidth int64) error {
	v.set(target, bandwidth)
	return nil
}

func (v limitedVirt) BlockJob(_ context.Context, _, target string) (rpc.BlockJob, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return rpc.BlockJob{Found: true, Copy: true, Bandwidth: v.limits[target]}, nil
}

func beginMove(s *rig.BackupSim, args api.GuestMoveArgs) {
	_, err := s.A.Node().Commands().Request(ctx, command.NewRequest(api.KindGuestMove, "", args), "operator uid 0")
	require.NoError(s.T, err)
}

func TestSeedLeavesItsBandwidthToTheOtherMirrors(t *testing.T) {
	suite.Ordinary(t)
	m := &mirrors{limits: map[string]int64{}}
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		disks := []cluster.Disk{{Path: "one"}, {Path: "two"}, {Path: "three"}, {Path: "four", Extra: "<serial>" + seed.Serial + "</serial>"}}
		for _, disk := range disks {
			s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + disk.Path, Size: 1 << 20})
		}
		cluster.Define(t, s.A, "vm1", 1, disks...)
		require.NoError(t, s.A.Virt.Start(ctx, "vm1"))
		beginMove(s, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Bandwidth: 120})
		first := map[string]int64{"vda": 30, "vdb": 30, "vdc": 30, "vdd": 30}
		assert.Equal(t, first, m.settledLimits())

		require.NoError(t, s.A.Virt.CatchUp(ctx, "vm1", "vdc"))
		assert.Equal(t, first, m.settledLimits(), "the guest can still write to that disk")

		m.set("vdb", 30*managedlv.Mebibyte)
		require.NoError(t, s.A.Virt.CatchUp(ctx, "vm1", "vdd"))
		assert.Equal(t, map[string]int64{"vda": 40, "vdb": 30, "vdc": 40, "vdd": 30}, m.settledLimits(), "a limit from virsh stays")
	}, m.adapt)
}

func TestMirrorGetsTheBandwidthOfCopiedImages(t *testing.T) {
	suite.Ordinary(t)
	m := &mirrors{limits: map[string]int64{}}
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
