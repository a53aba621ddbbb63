//go:build e2e

package scenario

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/test/e2e/cluster"
	"virtlvm/test/san/conformance"
)

// TestSAN crosses the faults of a SAN with the daily work, on the real LVM and sanlock. The faults are on kvm-b. It leaves
// the second LUN in vg_san.
func TestSAN(t *testing.T) {
	onSAN := func(name string, run func(*sanEnv)) scenario {
		return scenario{name, func(e *env) {
			s := newSANEnv(e)
			defer s.cleanUp()
			run(s)
		}, true}
	}
	crossing := func(fault cluster.LUNFault) scenario {
		return onSAN("lun_"+strings.ReplaceAll(string(fault), "-", "_"), func(s *sanEnv) { crossLUNFault(s, fault) })
	}
	realSanlock.run(t,
		onSAN("conformance", conformInFaults),
		onSAN("listing_of_layouts", listingOfLayouts),
		onSAN("listing_during_changes", listingDuringChanges),
		onSAN("missing_lun", missingLUN),
		onSAN("frozen_vg", frozenVG),
		crossing(cluster.LUNFails),
		crossing(cluster.LUNAbsent),
		crossing(cluster.LUNReadOnly),
		crossing(cluster.LUNHangs),
		crossing(cluster.LUNSlow),
		onSAN("lun_fails_everywhere", lunFailsEverywhere),
		onSAN("prompt", promptHoldsVGLock),
		onSAN("death_with_exclusive_lock", func(s *sanEnv) { deathWithVGLock(s, cluster.ModeEX) }),
		onSAN("death_with_shared_lock", func(s *sanEnv) { deathWithVGLock(s, cluster.ModeSH) }),
	)
}

func conformInFaults(s *sanEnv) {
	probes := s.startProbes()
	probes.duringFaults = true
	defer probes.finish()
	transcript, err := conformance.RunFaults(s.ctx, shell{s.c}, conformance.Options{After: probes.compare})
	require.NoError(s, err)
	require.NotEmpty(s, transcript)
	assert.Empty(s, transcript.Diff(), "the real hosts do something else")
}

// missingLUN lets a host that misses a LUN run a linked guest with a snapshot, and try to change the VG.
func missingLUN(s *sanEnv) {
	s.create("san-near", false, "")
	s.must(s.a, "virtlvm snapshot create san-near one")
	s.must(s.a, "lvcreate -qq -y -an -Zn -L 4M -n san-far vg_san "+cluster.SwitchedLUN)
	s.must(s.a, "virtlvm volume create vg_san/san-spare --size 4M && virtlvm volume deactivate vg_san/san-spare")
	before := s.sequence()

	require.NoError(s, s.b.SwitchLUN(s.ctx, cluster.LUNAbsent))
	s.succeeds(s.b, "virsh start san-near")
	s.succeeds(s.b, "virsh destroy san-near")
	for _, change := range []string{"volume delete vg_san/san-spare --yes", "volume template vg_san/san-spare"} {
		refused := s.try(s.b, "virtlvm "+change)
		assert.NotZero(s, refused.Exit, change)
		assert.Contains(s, refused.Output(), "a physical volume is missing", change)
	}
	assert.Equal(s, before, s.sequence(), "the metadata has changed")
	s.requireThawed()

	require.NoError(s, s.b.SwitchLUN(s.ctx, cluster.LUNWorks))
	s.succeeds(s.a, "lvextend -L +4M vg_san/san-far")
	s.succeeds(s.b, "virtlvm volume delete vg_san/san-spare --yes")
}

// frozenVG lets an administrator's own lvchange freeze the VG, and follows the remedy of the alarm.
func frozenVG(s *sanEnv) {
	s.must(s.a, "lvcreate -qq -y -an -Zn -L 4M -n san-far vg_san "+cluster.SwitchedLUN)
	s.define(disk("san-far", cluster.Volume{Name: "san-far"}), s.a)
	require.NoError(s, s.b.SwitchLUN(s.ctx, cluster.LUNAbsent))
	s.must(s.b, "lvchange --addtag frozen vg_san/san-far")
	require.NoError(s, s.b.SwitchLUN(s.ctx, cluster.LUNWorks))

	const repair = "vgextend --restoremissing vg_san " + cluster.SwitchedLUN
	s.refused(s.a, "san-far", repair)
	remedy := s.awaitAlarm(alarm.Frozen, repair).Remedy
	assert.NotZero(s, s.try(s.a, "virtlvm check").Exit)

	host := s.a
	if strings.Contains(remedy, s.b.Name) {
		host = s.b
	}
	s.succeeds(host, strings.Split(remedy, "'")[1])
	s.requireThawed()
	s.start(s.a, "san-far")
	s.destroy(s.a, "san-far")
	s.awaitCalm()
}

// crossLUNFault has two guests on the second LUN, a protected one on kvm-b and another on kvm-a, and one on the first LUN.
func crossLUNFault(s *sanEnv, fault cluster.LUNFault) {
	s.create("san-near", false, "")
	s.create("san-work", true, "")
	s.create("san-far", true, "--ha")
	s.must(s.a, "virtlvm guest start san-far --on kvm-b")
	s.write(s.b, "san-far")
	qemu := s.farPID()
	require.NoError(s, s.b.SwitchLUN(s.ctx, fault))

	if fault == cluster.LUNSlow {
		s.awaitAlarm(alarm.LUNSlow, "kvm-b", cluster.SwitchedLUN)
		s.succeeds(s.a, "virtlvm guest start san-work --on kvm-a")
	} else {
		s.awaitAlarm(alarm.LUN, "kvm-b", cluster.SwitchedLUN)
		assert.Equal(s, api.HAHostDegraded, s.haState(s.b))
		refused := s.try(s.a, "virtlvm guest start san-work --on kvm-b")
		assert.Contains(s, refused.Output(), "LUN")
		s.succeeds(s.a, "virtlvm guest start san-work")
		require.NotZero(s, s.try(s.a, migrateTo(s.b, "san-work")).Exit)
	}
	s.runsOn(s.a, "san-work")

	// Whatever kvm-b achieves meanwhile, it must not harm kvm-a.
	s.must(s.b, "systemd-run --collect --unit san-work sh -c 'virsh start san-near && virtlvm snapshot create san-near during; "+
		"virtlvm backup create san-near --dir "+sanBackups+"; virsh destroy san-near'")
	s.dailyWork(s.a, "san-work", "during")
	losesDisk := fault == cluster.LUNFails || fault == cluster.LUNReadOnly
	if losesDisk {
		s.runsOn(s.a, "san-far")
	}
	if fault != cluster.LUNHangs && fault != cluster.LUNSlow {
		s.await(s.b, "! systemctl is-active san-work")
	}
	s.requireThawed()

	require.NoError(s, s.b.SwitchLUN(s.ctx, cluster.LUNWorks))
	s.await(s.b, "! systemctl is-active san-work")
	s.Log(s.must(s.b, "journalctl -u san-work -o cat --since -15min | grep -v PROCESSING | tail -n 12"))
	s.awaitCalm()
	if !losesDisk {
		assert.Equal(s, qemu, s.farPID(), "it was restarted needlessly")
		s.runsOn(s.b, "san-far")
	}
	s.succeeds(s.a, migrateTo(s.b, "san-work"))
	s.dailyWork(s.b, "san-work", "after")
	s.succeeds(s.b, "virsh start san-near")
	s.requireThawed()
}

// lunFailsEverywhere leaves a protected guest alone, because no host could run it.
func lunFailsEverywhere(s *sanEnv) {
	s.create("san-far", true, "--ha")
	s.must(s.a, "virtlvm guest start san-far --on kvm-b")
	s.write(s.b, "san-far")
	qemu := s.farPID()
	for _, h := range s.hosts {
		require.NoError(s, h.SwitchLUN(s.ctx, cluster.LUNFails))
	}
	s.awaitAlarm(alarm.DiskFailed, "san-far", "kvm-b", "no other host can run it")
	assert.Equal(s, qemu, s.farPID())

	require.NoError(s, s.b.SwitchLUN(s.ctx, cluster.LUNWorks))
	require.NoError(s, s.a.SwitchLUN(s.ctx, cluster.LUNWorks))
	s.awaitCalm()
	assert.Equal(s, qemu, s.farPID())
	s.grows(s.b, "san-far")
	s.runsOn(s.b, "san-far")
}

// promptHoldsVGLock leaves lvremove at its question.
func promptHoldsVGLock(s *sanEnv) {
	s.create("san-near", false, "")
	s.create("san-work", false, "")
	s.start(s.a, "san-work")
	require.NoError(s, s.b.HoldVGLock(s.ctx, cluster.ModeEX))

	refusal := s.refused(s.a, "san-near", "lvremove", "on kvm-b holds the lock of volume group vg_san")
	assert.NotContains(s, refusal.Stderr, "lockstart")
	s.refused(s.b, "san-near", "lvremove", "on kvm-b holds the lock of volume group vg_san")
	s.awaitAlarm(alarm.VGLocked, "lvremove", "kvm-b")
	assert.NotContains(s, s.try(s.a, "virtlvm alarm list").Output(), "--reportformat")
	s.runsOn(s.a, "san-work")

	require.NoError(s, s.b.FreeVGLock(s.ctx))
	s.start(s.a, "san-near")
	s.awaitCalm()
	s.dailyWork(s.a, "san-work", "after")
}

// deathWithVGLock cuts the power of a host that holds the lock of the VG and runs a protected, linked guest. That guest has
// come there with virsh migrate.
func deathWithVGLock(s *sanEnv, mode string) {
	s.create("san-near", false, "")
	s.create("san-far", true, "--ha")
	before := s.sequence()
	s.start(s.a, "san-far")
	s.succeeds(s.a, migrateTo(s.b, "san-far"))
	assert.Equal(s, before, s.sequence(), "a start or migration has changed the metadata")
	s.write(s.b, "san-far")
	s.await(s.a, "virtlvm guest show san-far | grep -i protected")

	require.NoError(s, s.b.HoldVGLock(s.ctx, mode))
	require.NoError(s, s.b.Kill())
	if mode == cluster.ModeSH { // LVM activates volumes, but changes no metadata
		before = s.sequence()
		s.start(s.a, "san-near")
		s.destroy(s.a, "san-near")
		assert.Equal(s, before, s.sequence())
	} else if r := s.try(s.a, "virsh start san-near"); r.Exit != 0 { // a slow machine may have outlasted the lease
		assert.Contains(s, r.Stderr, "on kvm-b holds the lock of volume group vg_san")
	}
	s.await(s.a, "virtlvm alarm list | grep CRIT | grep kvm-b")

	s.runsOn(s.a, "san-far")
	s.grows(s.a, "san-far")
	require.NoError(s, s.b.Boot(s.ctx))
	s.awaitCalm()
	s.succeeds(s.a, migrateTo(s.b, "san-far"))
	s.dailyWork(s.b, "san-far", "after")
}
