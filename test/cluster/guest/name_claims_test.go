package guest

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var blankWeb = api.GuestCreateArgs{Name: "web", PXE: true, VG: "vg_san", Size: 1 << 20}

// claim does the first step of a command that creates the guest web.
func claim(r *rig.Rig, h *cluster.Host, key, volume string) activation.Owner {
	w := activation.Owner{Key: key}
	_, err := h.Engine().Create(ctx, w, volume, 4<<20, guestcheck.NamingTag("web"))
	require.NoError(r.T, err)
	return w
}

func namesOn(r *rig.Rig, h *cluster.Host) guestcheck.Names {
	return r.Deps(h.Daemon(), r.Kill).GuestNames()
}

func nothing() error { return nil }

func TestOneOfTwoClaimsGivesWay(t *testing.T) {
	suite.Ordinary(t)
	for _, isSameHost := range []bool{false, true} {
		r := rig.New(t)
		other := r.B
		if isSameHost {
			other = r.A
		}
		first := claim(r, r.A, "kvm-a-1", "vg_san/one")
		second := claim(r, other, "kvm-b-1", "vg_two/two")
		assert.Equal(t, api.KindUnknown, api.KindOf(namesOn(r, r.A).WithName(ctx, first, "web", nothing)), "it waits")
		assert.Equal(t, api.KindInUse, api.KindOf(namesOn(r, other).WithName(ctx, second, "web", nothing)))
		require.NoError(t, other.Engine().ReleaseHolds(ctx, second.Key))
		assert.NoError(t, namesOn(r, r.A).WithName(ctx, first, "web", nothing))
	}
}

func TestClaimEndsWithItsHost(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rename := api.GuestRenameArgs{Guest: "vm1", Name: "web"}
	claim(r, r.B, "kvm-b-1", "vg_two/two")
	const refusal = "another guest named web is being created with the volume vg_two/two"
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestCreate, blankWeb).End().Reason, refusal)
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestRename, rename).End().Reason, refusal)
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "other"})

	failHost(r, r.B)
	r.Completes(api.KindGuestCreate, blankWeb)
	disk, err := r.A.Engine().Lookup(ctx, "vg_san/web-vda")
	require.NoError(t, err)
	assert.Empty(t, disk.TagsWith(model.TagNaming))
}

// The holder of the lock may have read the claims before this one was made.
func TestClaimWaitsForTheLock(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.NoError(t, namesOn(r, r.B).WithLock(ctx, activation.Owner{Key: "kvm-b-1"}, func() error {
		w := claim(r, r.A, "kvm-a-1", "vg_san/one")
		impatient, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		assert.Error(t, namesOn(r, r.A).WithName(impatient, w, "web", nothing))
		return nil
	}))
}

func TestLockIsTakenWhileAHostMayMissAClaim(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		before  func(*rig.Rig)
		isTaken bool
	}{
		"all current":      {func(*rig.Rig) {}, false},
		"previous release": {func(r *rig.Rig) { r.B.Release.Set(cluster.PreviousRelease) }, true},
		"silent, on record": {func(r *rig.Rig) {
			r.B.Node().Profiles.Pass(ctx)
			r.B.StopDaemon()
		}, false},
		"silent, unknown": {func(r *rig.Rig) {
			r.B.StopDaemon()
			require.NoError(r.T, os.RemoveAll(model.DirReported.Path(r.A.Dir+"/state")))
		}, true},
		"without the VG": {func(r *rig.Rig) {
			_, err := r.B.Run("vgchange", "--lockstop", "vg_two")
			require.NoError(r.T, err)
			r.Expire()
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			r.A.Node().Engine.Lockspaces.Survey(ctx) // vg_two is newer than the daemon
			c.before(r)
			w := claim(r, r.A, "kvm-a-1", "vg_two/one")
			holds := 0
			require.NoError(t, namesOn(r, r.A).WithName(ctx, w, "web", func() error {
				holds = len(r.A.Engine().HoldsBy(w.ID()))
				return nil
			}))
			assert.Equal(t, c.isTaken, holds == 2)
		})
	}
}

func TestRivalsOfEachKindKeepNamesUnique(t *testing.T) {
	suite.Ordinary(t)
	for _, rival := range []string{api.KindGuestCreate, api.KindGuestClone, api.KindBackupRestore, api.KindGuestRename} {
		t.Run(rival, func(t *testing.T) {
			t.Parallel()
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				for seed := range 4 {
					name := fmt.Sprint("web", seed)
					old := fmt.Sprint("vm", seed+1)
					s.AddGuest(seed + 1)
					if rival == api.KindBackupRestore {
						s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: old, Dir: s.Dir})
					}
					args := map[string]any{
						api.KindGuestCreate:   newGuestNamed(s, "", name, "vg_san").Args,
						api.KindGuestClone:    api.CloneArgs{Guest: old, Name: name},
						api.KindBackupRestore: api.BackupRestoreArgs{Guest: old, Dir: s.Dir, Name: name},
						api.KindGuestRename:   api.GuestRenameArgs{Guest: old, Name: name},
					}
					requests := []admin.Request{{Host: "kvm-a", Kind: rival, Args: args[rival]}, newGuestNamed(s, "kvm-b", name, "vg_two")}
					ended := s.Disturb(requests, admin.Disturbance{Seed: uint64(seed)}).Commands
					assert.NotEqual(t, ended[0].Error == "", ended[1].Error == "", "%s; %s", ended[0].Error, ended[1].Error)
					assert.Regexp(t, "(another guest named |the use of the volume name vg_san/)"+name, ended[0].Error+ended[1].Error)
				}
			})
		})
	}
}
