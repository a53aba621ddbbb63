package random

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// destroyBesideSilence deletes a snapshot of db, restores it or prunes its leftovers, while a silent host defines a guest and tries
// to start db. Whichever comes first, db has its latest write.
func (s *fleetSim) destroyBesideSilence() {
	snapshot := api.GuestSnapshotArgs{Guest: "db", Name: "silent"}
	restore := api.BackupRestoreArgs{Guest: "db", Dir: s.Dir}
	prune := api.PruneArgs{Guest: "db"}
	request := []admin.Request{
		{Kind: api.KindSnapshotDelete, Args: snapshot}, {Kind: api.KindBackupRestore, Args: restore}, {Kind: api.KindVolumePrune, Args: prune},
	}[s.rand.IntN(3)]

	if request.Kind == api.KindSnapshotDelete {
		s.insist(api.KindSnapshotCreate, snapshot)
	}
	s.writeDB(s.Places()["db"])
	s.insist(api.KindGuestStop, api.StopArgs{Guest: "db", Force: true})
	if request.Kind != api.KindSnapshotDelete {
		s.insist(api.KindBackupCreate, api.BackupCreateArgs{Guest: "db", Dir: s.Dir})
	}
	if request.Kind == api.KindVolumePrune {
		s.insist(api.KindBackupRestore, restore)
	}
	time.Sleep(time.Minute) // the hosts renew their profiles

	i := s.rand.IntN(len(s.Hosts))
	silent := s.Hosts[i]
	request.Host = s.Hosts[(i+1)%len(s.Hosts)].Name
	others := s.Places()
	s.Silence(silent.Name)
	cluster.Define(s.T, silent, "unseen", 99)
	c := s.Race(request, s.rand.IntN(12), func() {
		if silent.Virt.Start(ctx, "db") == nil {
			s.writeDB(silent.Name)
		}
	})
	hasStarted := s.Places()["db"] != ""
	require.True(s.T, hasStarted || c.Outcome != "", "%s waits for %s: %s%s", request.Kind, silent.Name, c.Error, c.Why)
	schedule{tally: s.tally}.count(fmt.Sprintf("fleet: %s beside silence, guest started %t", request.Kind, hasStarted))
	require.Subset(s.T, s.Places(), others, "the silence has moved a guest")

	s.Silence("")
	time.Sleep(2 * time.Minute)
	require.NoError(s.T, silent.Virt.Undefine(ctx, "unseen", false))
	s.insist(api.KindGuestStop, api.StopArgs{Guest: "db", Force: true})
	s.insist(api.KindGuestStart, api.StartArgs{Guest: "db", On: silent.Name})
	s.AsQEMU(s.LayersOn(silent, "db", "vda"), "qemu-io", "-c", fmt.Sprintf("read -P %d 1M %d", s.written, admin.BlockSize))

	left, _ := s.Snapshots(silent.Name, "db")
	if slices.ContainsFunc(left, func(listed api.GuestSnapshot) bool { return listed.Name == snapshot.Name }) {
		s.insist(api.KindSnapshotDelete, snapshot)
	}
	s.insist(api.KindVolumePrune, prune)
}

func (s *fleetSim) writeDB(host string) {
	s.written++
	s.Write(host, "db", "vda", 1<<20, s.written)
}

// TestFleetBesideSilence repeats the one schedule of TestSimHA that few of its seeds reach.
func TestFleetBesideSilence(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		s := &fleetSim{Fleet: f, rand: rand.New(rand.NewPCG(*haSeed, 0)), tally: &tally{n: map[string]int{}}}
		for range 6 {
			s.destroyBesideSilence()
		}
		t.Log(s.tally.n)
	})
}
