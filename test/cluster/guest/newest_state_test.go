package guest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

var keepA = api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-a"}

// withStateOnBoth defines the unregistered vm1 on kvm-a and kvm-b, with the state "first" from a run on kvm-a.
func withStateOnBoth(t *testing.T) *rig.Rig {
	r := rig.New(t)
	for _, h := range []*cluster.Host{r.A, r.B} {
		r.ExtendVM1(h, "<nvram>"+rig.ColdNVRAM+"</nvram>", rig.EmulatedTPM(""))
		r.PutFile(h, "/usr/bin/swtpm", "")
	}
	runWithState(r, r.A, "first")
	return r
}

func writeState(r *rig.Rig, h *cluster.Host, content string) {
	r.PutFile(h, rig.ColdNVRAM, content)
	r.PutFile(h, rig.ColdTPM, content)
}

// runWithState has a run of vm1 on a host change its state.
func runWithState(r *rig.Rig, h *cluster.Host, content string) {
	r.T.Helper()
	r.StartOn(h)
	writeState(r, h, content)
	require.NoError(r.T, h.Virt.Destroy(ctx, "vm1"))
}

func assertState(r *rig.Rig, h *cluster.Host, want string) {
	r.T.Helper()
	assert.Equal(r.T, want, cluster.HostFile(h, rig.ColdNVRAM), "NVRAM on %s", h.Name)
	assert.Equal(r.T, want, cluster.HostFile(h, rig.ColdTPM), "TPM on %s", h.Name)
}

// migrateToB migrates vm1 from kvm-a with virsh. It then changes its state there to "second".
func migrateToB(r *rig.Rig, options fakevirt.MigrateOptions) {
	r.T.Helper()
	r.StartOn(r.A)
	require.NoError(r.T, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", options))
	cluster.AwaitMode(r.T, r.B, "ex")
	writeState(r, r.B, "second")
}

func TestStartFetchesTheNewestState(t *testing.T) {
	suite.Ordinary(t)
	for name, before := range map[string]func(*rig.Rig){
		"started there": func(r *rig.Rig) { runWithState(r, r.B, "second") },
		"migrated": func(r *rig.Rig) {
			migrateToB(r, fakevirt.MigrateOptions{Persistent: true})
			require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
		},
		"migrated without its definition": func(r *rig.Rig) {
			r.RemoveDefinition(r.B)
			migrateToB(r, fakevirt.MigrateOptions{})
			require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
		},
		"a command has locked the disk here since": func(r *rig.Rig) {
			runWithState(r, r.B, "second")
			lockOnce(r, r.A)
		},
		"the files here are more recent": func(r *rig.Rig) {
			runWithState(r, r.B, "second")
			writeState(r, r.A, "first")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := withStateOnBoth(t)
			before(r)
			r.StartOn(r.A)
			assertState(r, r.A, "second")
			setAside, _ := filepath.Glob(r.A.Dir + rig.ColdNVRAM + ".replaced-*")
			assert.Len(t, setAside, 1)
		})
	}
}

// lockOnce makes a host the last holder of the disk of vm1, without a run of that guest.
func lockOnce(r *rig.Rig, h *cluster.Host) {
	r.T.Helper()
	cluster.Define(r.T, h, "vm7", 7, cluster.Disk{Path: "vm1"})
	require.NoError(r.T, h.Virt.Start(ctx, "vm7"))
	require.NoError(r.T, h.Virt.Destroy(ctx, "vm7"))
}

func TestFetchedStateLeavesOneCopy(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	for _, round := range []string{"1", "2", "3"} {
		runWithState(r, r.B, "b"+round)
		runWithState(r, r.A, "a"+round)
	}
	setAside, _ := filepath.Glob(r.A.Dir + rig.ColdNVRAM + ".replaced-*")
	require.Len(t, setAside, 1)
	assert.Equal(t, "a2", cluster.HostFile(r.A, rig.ColdNVRAM+".replaced-older.1"))
}

func TestStartWaitsForTheHostWithTheNewestState(t *testing.T) {
	suite.Ordinary(t)
	const refusal = "its newest NVRAM and TPM state may be on kvm-b"
	for name, fail := range map[string]func(*rig.Rig){
		"silent": func(r *rig.Rig) { r.B.StopDaemon() },
		"down":   func(r *rig.Rig) { failHost(r, r.B) },
		"down, and not the last holder": func(r *rig.Rig) {
			failHost(r, r.B)
			lockOnce(r, r.A)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := withStateOnBoth(t)
			missHandovers(r)
			runWithState(r, r.B, "second")
			fail(r)
			for range 2 {
				err := r.A.Virt.Start(ctx, "vm1")
				require.ErrorContains(t, err, refusal)
				require.ErrorContains(t, err, "'virtlvm guest resolve vm1 --keep kvm-a'")
			}
			r.Rejects(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"), refusal)

			r.Completes(api.KindGuestResolve, keepA)
			r.StartOn(r.A)
			assertState(r, r.A, "first")
		})
	}
}

// missStart lets vm1 run on kvm-b while kvm-a is down.
func missStart(r *rig.Rig) {
	r.T.Helper()
	failHost(r, r.A)
	r.Submitted(r.B, api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-b"})
	runWithState(r, r.B, "second")
	returnHost(r, r.A)
}

func TestStartLearnsOfAMissedStartFromTheDisk(t *testing.T) {
	suite.Ordinary(t)
	t.Run("the lease no longer tells", func(t *testing.T) {
		t.Parallel()
		r := withStateOnBoth(t)
		missStart(r)
		failHost(r, r.B)
		lockOnce(r, r.A)
		require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "its newest NVRAM and TPM state may be on kvm-b")

		r.Completes(api.KindGuestResolve, keepA)
		runWithState(r, r.A, "third")
		r.StartOn(r.A)
	})
	t.Run("the state was fetched since", func(t *testing.T) {
		t.Parallel()
		r := withStateOnBoth(t)
		missStart(r)
		runWithState(r, r.A, "third")
		failHost(r, r.B)
		r.StartOn(r.A)
		assertState(r, r.A, "third")
	})
}

func TestIntactStateStartsWithoutOtherHosts(t *testing.T) {
	suite.Ordinary(t)
	t.Run("it ran here last", func(t *testing.T) {
		t.Parallel()
		r := withStateOnBoth(t)
		runWithState(r, r.B, "second")
		runWithState(r, r.A, "third")
		failHost(r, r.B)
		r.StartOn(r.A)
		assertState(r, r.A, "third")
	})
	t.Run("it has migrated here", func(t *testing.T) {
		t.Parallel()
		r := withStateOnBoth(t)
		migrateToB(r, fakevirt.MigrateOptions{})
		failHost(r, r.A)
		require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
		r.StartOn(r.B)
		assertState(r, r.B, "second")
	})
	t.Run("it was moved here", func(t *testing.T) {
		t.Parallel()
		r := withStateOnBoth(t)
		r.Completes(api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true})
		failHost(r, r.A)
		r.StartOn(r.B)
		assertState(r, r.B, "first")
	})
	t.Run("virsh has moved it here", func(t *testing.T) {
		t.Parallel()
		r := withStateOnBoth(t)
		require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Offline: true, Persistent: true}))
		failHost(r, r.A)
		r.StartOn(r.B)
		assertState(r, r.B, "first")
	})
}

func TestFailedArrivalHasNoNewerState(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	r.StartOn(r.A)
	err := fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		switch step {
		case fakevirt.StepPrepareHook:
			writeState(r, r.B, "template")
		case fakevirt.StepPerforming:
			return fakevirt.ErrAborted
		}
		return nil
	}})
	require.Error(t, err)
	cluster.AwaitMode(t, r.A, "ex")
	failHost(r, r.A) // so the end of that run is not recorded
	returnHost(r, r.A)

	r.StartOn(r.A)
	assertState(r, r.A, "first")
}

func TestSourceOutranksWhatAFailedMigrationHasWritten(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	r.StartOn(r.A)
	err := fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		if step != fakevirt.StepPerforming {
			return nil
		}
		r.PutFile(r.B, rig.ColdTPM, "transferred")
		require.NoError(t, os.Chtimes(r.B.Dir+rig.ColdTPM, time.Time{}, time.Now().Add(time.Second)))
		return fakevirt.ErrAborted
	}})
	require.Error(t, err)
	cluster.AwaitMode(t, r.A, "ex")
	writeState(r, r.A, "second")
	failHost(r, r.A) // so the end of that run is not recorded
	returnHost(r, r.A)

	r.StartOn(r.A)
	assertState(r, r.A, "second")
}

func TestResolveLeavesTheStateToTheRunningGuest(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	r.StartOn(r.B)
	writeState(r, r.B, "second")
	r.Completes(api.KindGuestResolve, keepA)
	failHost(r, r.B) // so the end of that run is not recorded
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "its newest NVRAM and TPM state may be on kvm-b")

	returnHost(r, r.B)
	r.StartOn(r.B)
	assertState(r, r.B, "second")
}

func TestTPMStateReturnsWithItsDefinition(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	options := fakevirt.MigrateOptions{Offline: true, Persistent: true, UndefineSource: true}
	require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", options))
	require.NoError(t, os.RemoveAll(r.A.Dir+rig.ColdTPMDir)) // as libvirt does

	// Two comparisons of clocks do not cancel out exactly, so the copy can seem older than the run that has left it.
	require.NoError(t, r.A.Node().Deps().Local().Runs.Mark(cluster.UUID(1)))
	require.NoError(t, fakevirt.Migrate(ctx, r.B.Virt, r.A.Virt, "vm1", options))
	require.NoError(t, os.RemoveAll(r.B.Dir+rig.ColdTPMDir))
	r.StartOn(r.A)
	assertState(r, r.A, "first")
}

func TestUndoBringsBackTheNewestState(t *testing.T) {
	suite.Ordinary(t)
	const variables = "/vm1_VARS.fd"
	r := rig.New(t)
	series, restore := r.BackupSeries()
	series.Add(t, 1)
	r.RemoveDefinition(r.B)
	migrateToB(r, fakevirt.MigrateOptions{})
	r.PutFile(r.B, variables, "second")
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))

	r.Completes(api.KindBackupRestore, restore)
	r.Completes(api.KindBackupUndo, api.BackupUndoArgs{Guest: "vm1"})
	r.StartOn(r.A)
	assert.Equal(t, "second", cluster.HostFile(r.A, variables))
}

func TestCommandsReadTheNewestState(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{
		api.KindSnapshotCreate: rig.SnapshotOfVM1("one"),
		api.KindGuestRegister:  rig.VM1Args,
		api.KindGuestResolve:   keepA,
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r := withStateOnBoth(t)
			r.RemoveDefinition(r.B)
			migrateToB(r, fakevirt.MigrateOptions{})
			require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
			r.Completes(kind, args)
			assertState(r, r.A, "second")
		})
	}
}

func TestRevertOutlastsAHostThatMissedIt(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	rig.WithSnapshot(r)
	runWithState(r, r.B, "second")
	failHost(r, r.B)
	r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
	returnHost(r, r.B)

	r.StartOn(r.A)
	assertState(r, r.A, "first")
}

func TestResetKeepsTheTPMState(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	reason := r.Completes(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", TPM: true})
	assert.NoDirExists(t, r.A.Dir+rig.ColdTPMDir)
	kept, _ := filepath.Glob(r.A.Dir + rig.ColdTPMDir + ".replaced-*")
	require.Len(t, kept, 1)
	assert.Contains(t, reason, "its previous TPM state is kept on kvm-a as "+kept[0][len(r.A.Dir):])

	time.Sleep(20 * time.Millisecond) // file systems take their times from a coarse clock
	require.NoError(t, os.Rename(kept[0], r.A.Dir+rig.ColdTPMDir))
	r.StartOn(r.B)
	assertState(r, r.B, "first")
}

func TestDeletionKeepsTheTPMStateWithTheDisks(t *testing.T) {
	suite.Ordinary(t)
	for name, before := range map[string]func(*rig.Rig){
		"unregistered": func(*rig.Rig) {},
		"registered":   func(r *rig.Rig) { r.SucceedsOn(r.B, api.KindGuestRegister, rig.VM1Args); r.Sync() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := withStateOnBoth(t)
			runWithState(r, r.B, "second")
			before(r)
			reason := r.Completes(api.KindGuestDelete, rig.KeepVM1)
			assert.Contains(t, reason, "to use it, run 'cp -aT "+r.A.Node().Registry.States().KeptDir(cluster.UUID(1), "vm1")+"/tpm ")

			for _, h := range []*cluster.Host{r.A, r.B} {
				dir := h.Node().Registry.States().KeptDir(cluster.UUID(1), "vm1")
				for _, file := range []string{"nvram", "tpm/tpm2/tpm2-00.permall"} {
					content, err := os.ReadFile(filepath.Join(dir, file))
					require.NoError(t, err)
					assert.Equal(t, "second", string(content))
				}
				assert.NoDirExists(t, h.Dir+rig.ColdTPMDir)
			}
		})
	}
}

func TestDeletionWaitsForTheTPMStateThatItKeeps(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	missHandovers(r)
	runWithState(r, r.B, "second")
	failHost(r, r.B)
	r.Rejects(api.KindGuestDelete, rig.KeepVM1, "its newest NVRAM and TPM state may be on kvm-b")
}

func TestStateIsStoredDuringAMigration(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.Sync()
	r.StartOn(r.A)
	before := r.Registration(c).State["tpm"]
	require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		if step == fakevirt.StepPerforming {
			r.PutFile(r.A, rig.VM1TPM, "during the migration")
			r.A.Node().Registry.Flush(ctx)
			assert.NotEqual(t, before, r.Registration(c).State["tpm"])
		}
		return nil
	}}))

	cluster.AwaitMode(t, r.B, "ex")
	r.PutFile(r.B, rig.VM1TPM, "afterwards")
	require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
	r.Sync()
	r.StartOn(c)
	assert.Equal(t, "afterwards", cluster.HostFile(c, rig.VM1TPM))
}

func TestMigrationThatWouldOverwriteTPMStateIsRefused(t *testing.T) {
	suite.Ordinary(t)
	const refusal = "libvirt would overwrite the shared TPM state"
	for name, path := range map[string]string{"volume": "/dev/vg_san/tpm", "file that both hosts see": "/srv/tpm/state"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			r.AddVolume("vg_san", "tpm", rig.Size)
			r.PutFile(r.A, "/srv/tpm/state", "seed")
			r.PutFile(r.B, "/srv/tpm/other", "")
			require.NoError(t, os.Link(r.A.Dir+"/srv/tpm/state", r.B.Dir+"/srv/tpm/state"))
			r.ExtendVM1(r.A, "", rig.EmulatedTPM("<source type='file' path='"+path+"'/>"))
			r.StartOn(r.A)

			require.ErrorContains(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{}), refusal)
			r.RunsOn(r.A)
			if name == "volume" {
				r.Rejects(api.KindGuestMigrate, rig.MigrateArgs, refusal)
			}
		})
	}
}
