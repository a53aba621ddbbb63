package random

import (
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/service/failover"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/san"
)

// loseLUN hides the second LUN of vg_san from a host, or gives it back.
func (s *sim) loseLUN(h *cluster.Host) {
	state := []san.LUNState{san.LUNAbsent, san.LUNWorks}[s.draw(2, "LUN")]
	s.say("the second LUN on %s becomes %q", h.Name, state)
	require.NoError(s.t, h.LVM.SetLUN("vg_san", state))
}

// disturbReads makes some direct reads of a host fail, or a whole listing.
func (s *sim) disturbReads(h *cluster.Host) {
	faults := []san.Fault{
		{Tool: san.ToolRead, Kind: san.FaultTorn},
		{Tool: san.ToolRead, Kind: san.FaultStaleArea},
		{Tool: san.ToolRead, Kind: san.FaultExit},
		{Tool: san.ToolRead, Kind: san.FaultVGLocked, Match: san.PartLease},
		{Tool: san.ToolRead, Kind: san.FaultHang, Times: 1},
		{Tool: san.ToolListing, Kind: san.FaultExit, Times: 1, Stderr: "  Error reading device\n"},
	}
	f := faults[s.draw(len(faults), "fault of reads")]
	f.Host = h.Name
	if f.Times == 0 {
		f.Times = []int{1, 5, 40}[s.draw(3, "reads")]
	}
	id, err := s.SAN.AddFault(f)
	require.NoError(s.t, err)
	s.faults = append(s.faults, id)
	s.say("%d times, a %s on %s meets: %s", f.Times, f.Tool, h.Name, f.Kind)
}

// dieWithVGLock cuts the power of a host in the middle of an LVM command.
func (s *sim) dieWithVGLock(h *cluster.Host) {
	mode := []string{"ex", "sh"}[s.draw(2, "mode")]
	if s.down(h) || h.LVM.HoldVGLock("vg_san", mode, "lvchange") != nil {
		return
	}
	s.say("%s holds the lock of vg_san in mode %s", h.Name, mode)
	s.powerCut(h)
}

// mendLUNs repairs all LUNs. No host may have written the metadata while it missed one.
func (s *sim) mendLUNs() {
	frozen, err := s.SAN.Frozen("vg_san")
	require.NoError(s.t, err)
	if frozen {
		s.fail("vg_san is frozen")
	}
	for _, name := range s.hosts {
		require.NoError(s.t, s.Hosts[name].LVM.SetLUN("vg_san", san.LUNWorks))
	}
}

// cutWithVGLock is powerCut in the middle of an LVM command.
func (s *haSim) cutWithVGLock(h *cluster.Host) {
	if h.LVM.HoldVGLock("vg_san", []string{"ex", "sh"}[s.rand.IntN(2)], "lvchange") == nil {
		s.powerCut(h)
	}
}

// failLUN lets the LUN with the guest's disk and record fail on its host, and sometimes on all. The guest must move to a host
// that has the LUN, and otherwise keep its QEMU.
func (s *haSim) failLUN(*cluster.Host) {
	s.converge()
	h := s.runner()
	if h == nil {
		return
	}
	require.NoError(s.t, s.SAN.PlaceOnSecondLUN("vg_san", "vm1", model.RecordLV(cluster.UUID(1))))
	pass := s.startWatchingLUNs()
	everywhere := s.rand.IntN(3) == 0
	for _, each := range s.Hosts {
		if each == h || everywhere {
			require.NoError(s.t, each.LVM.SetLUN("vg_san", san.LUNFails))
		}
	}

	s.diskFailed = !everywhere
	moved := func() bool { return s.runner() != nil && s.runner() != h }
	for end := time.Now().Add(5 * time.Minute); !moved() && time.Now().Before(end); {
		pass()
		s.require(!everywhere || s.runner() == h, "the guest was stopped, although no host has its LUN")
	}
	s.require(everywhere || moved(), "the guest stays without its disk")
	s.diskFailed = false

	frozen, err := s.SAN.Frozen("vg_san")
	s.require(err == nil && !frozen, "vg_san is frozen")
	for _, each := range s.Hosts {
		require.NoError(s.t, each.LVM.SetLUN("vg_san", san.LUNWorks))
	}
	pass()
}

// startWatchingLUNs returns a tick with the tasks for LUNs.
func (s *haSim) startWatchingLUNs() (pass func()) {
	files := &rig.Rig{T: s.t} // the other hosts really evaluate the guest
	disks := map[*cluster.Host]*failover.Disks{}
	for _, h := range s.hosts {
		files.SetMemory(h, 1024)
		files.PutFile(h, "/usr/bin/swtpm", "")
		h.Node().Engine.Lockspaces.Survey(ctx)
		h.Node().WatchLUNs(ctx)
		disks[h] = h.Node().FailedDisks()
		disks[h].Commands = func(string) failover.Commands { return simCommands{s, h} }
	}
	return func() {
		for _, h := range s.hosts {
			h.Node().WatchLUNs(ctx)
		}
		for _, h := range s.hosts {
			disks[h].Pass(ctx)
		}
		s.tick(10 * time.Second)
	}
}
