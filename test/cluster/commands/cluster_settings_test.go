package commands

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/config"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const settingsDay = 24 * time.Hour

func withSettings(t *testing.T, test func(shell)) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) { test(shell{t, rig.NewAdminSim(t, []string{"kvm-a", "kvm-b"})}) })
}

func (s shell) keeper(host string) *settings.Keeper { return s.sim.Cluster.Hosts[host].Node().Settings }

// reloadKeys changes the virtlvm.toml of a host.
func (s shell) reloadKeys(host string, keys config.Values) {
	s.sim.Cluster.Hosts[host].Keys.Set(keys)
	s.keeper(host).Wake()
	time.Sleep(10 * time.Second)
}

// zeroesOnDeletion has kvm-a delete a volume.
func (s shell) zeroesOnDeletion(vg string) bool {
	s.ok("volume create " + vg + "/old --size 4M")
	s.ok("volume delete " + vg + "/old")
	var newestFirst []api.Command
	require.NoError(s, json.Unmarshal([]byte(s.ok("command list --all --limit 20 --json")), &newestFirst))
	i := slices.IndexFunc(newestFirst, func(c api.Command) bool { return c.Kind == api.KindVolumeDelete })
	require.GreaterOrEqual(s, i, 0)
	return strings.Contains(newestFirst[i].Outcome, "after zeroing it")
}

func (s shell) clusterRecord() (record.Record, error) {
	return s.sim.A.Node().Deps().Records().Read(ctx, model.ClusterRecord, "")
}

func (s shell) storeSettingsSection(content string) {
	records := s.sim.A.Node().Deps().Records()
	require.NoError(s, records.WithCluster(ctx, activation.Owner{Key: "test"}, []string{"vg_san"}, time.Minute, func(w *record.Writer) error {
		w.Sections[model.SectionSettings.Name] = []byte(content)
		return w.Save(ctx)
	}))
}

func TestSettingsHoldOnAllHostsAtOnce(t *testing.T) {
	withSettings(t, func(s shell) {
		b := s.sim.Cluster.Hosts["kvm-b"].Node()
		assert.InDelta(s, 1, b.MemoryOvercommit(), 0)
		assert.Regexp(s, `setting memory-overcommit.*1\.5`, s.ok("cluster set --memory-overcommit 150% --plan"))
		s.ok("cluster set --memory-overcommit 150% --keep-journal 90d --keep-audit 730d --thin-warn-percent 60 --snapshot-age off")
		assert.InDelta(s, 1.5, b.MemoryOvercommit(), 0)
		assert.Equal(s, 90*settingsDay, b.Engine.Settings().JournalKeep)
		assert.Equal(s, 730*settingsDay, b.History.Keep())
		assert.EqualValues(s, 60, b.Engine.Settings().Thin.WarnPercent)
		assert.Zero(s, b.GuestMonitor().SnapshotAge())
		assert.Regexp(s, `keep-audit +730d +365d +730d`, s.ok("cluster show"))
		assert.Contains(s, s.ok("cluster set --unset keep-audit --plan"), "older than 365d")

		s.ok("cluster set --unset memory-overcommit,keep-journal,keep-audit,thin-warn-percent,snapshot-age")
		assert.InDelta(s, 1, b.MemoryOvercommit(), 0)
		_, err := s.clusterRecord()
		assert.ErrorIs(s, err, record.ErrNone)
	})
}

func TestInvalidSettingsAreRefused(t *testing.T) {
	withSettings(t, func(s shell) {
		for line, want := range map[string]string{
			"":                                    "at least one setting",
			"--zero-on-delete onn":                "must be on, off, or a list",
			"--unset zeroing":                     "specify one of",
			"--keep-audit 90d --unset keep-audit": "specified twice",
			"--forget kvm-x":                      "has stored no values",
			"--forget kvm-a":                      "is this host",
		} {
			assert.Contains(s, api.OneLine(s.refused("cluster set "+line)), want)
		}
		request := api.ClusterSetArgs{Set: map[string]string{"keep-audit": "1h"}}
		assert.Contains(s, s.sim.Submit("kvm-a", api.KindClusterSet, request).Error, "out of range")
	})
}

func TestKeyOfOneHostCountsUntilItIsRemoved(t *testing.T) {
	withSettings(t, func(s shell) {
		keys := config.Values{config.ZeroOnDelete: "vg_two"}
		s.reloadKeys("kvm-b", keys)
		assert.True(s, s.zeroesOnDeletion("vg_two"))
		assert.False(s, s.zeroesOnDeletion("vg_san"))
		assert.Contains(s, api.OneLine(s.ok("cluster set --zero-on-delete off")), "is vg_two instead of off")
		s.ok("cluster set --unset zero-on-delete")

		before, err := s.clusterRecord()
		require.NoError(s, err)
		time.Sleep(10 * time.Minute)
		after, err := s.clusterRecord()
		require.NoError(s, err)
		assert.Equal(s, before.Generation, after.Generation, "an idle cluster writes nothing")

		s.reloadKeys("kvm-b", nil)
		assert.False(s, s.zeroesOnDeletion("vg_two"))
		_, err = s.clusterRecord()
		assert.ErrorIs(s, err, record.ErrNone)
	})
}

func TestKeyOfADeadHostCountsUntilItIsRemoved(t *testing.T) {
	for _, removal := range []string{"host remove kvm-b --yes", "cluster set --forget kvm-b"} {
		t.Run(removal, func(t *testing.T) {
			withSettings(t, func(s shell) {
				s.reloadKeys("kvm-b", config.Values{config.ZeroOnDelete: "on"})
				s.sim.Fail("kvm-b")
				time.Sleep(3 * time.Minute)
				assert.True(s, s.zeroesOnDeletion("vg_san"))

				s.ok(removal)
				assert.False(s, s.zeroesOnDeletion("vg_san"))
				time.Sleep(2 * time.Minute)
				_, err := s.clusterRecord()
				assert.ErrorIs(s, err, record.ErrNone)
			})
		})
	}
}

func TestDeletionReadsTheRecordItself(t *testing.T) {
	withSettings(t, func(s shell) {
		s.storeSettingsSection(`{"version":1,"values":{"zero-on-delete":"on","later":"7"},"more":true}`) // no host is notified
		assert.True(s, s.zeroesOnDeletion("vg_san"))

		s.ok("cluster set --unset zero-on-delete")
		stored, err := s.clusterRecord()
		require.NoError(s, err)
		assert.JSONEq(s, `{"version":1,"values":{"later":"7"},"hosts":{},"more":true}`, string(stored.Sections[model.SectionSettings.Name]))
	})
}

func TestUnreadableSettingsLoseNothing(t *testing.T) {
	for name, content := range map[string]string{"newer": `{"version":2}`, "damaged": `{"version":1,"values":[]}`} {
		t.Run(name, func(t *testing.T) {
			withSettings(t, func(s shell) {
				s.ok("cluster set --zero-on-delete off --keep-journal 7d --snapshot-age 90d")
				s.storeSettingsSection(content)
				assert.True(s, s.zeroesOnDeletion("vg_san"))
				assert.Equal(s, 3650*settingsDay, s.keeper("kvm-a").Retention().Keep)
				assert.Equal(s, 90*settingsDay, s.keeper("kvm-a").Current().Alarms.SnapshotAge)
				assert.Regexp(s, `(?s)warning: cannot read the settings.*zero-on-delete +on`, s.ok("cluster show"))
				assert.Contains(s, s.refused("cluster set --zero-on-delete off"), "cannot read the settings")
			})
		})
	}
}

func TestReturningHostPrunesOnlyAfterItHasReadTheSettings(t *testing.T) {
	withSettings(t, func(s shell) {
		s.ok("cluster set --keep-audit 30d --snapshot-age 90d")
		s.sim.Fail("kvm-b")
		time.Sleep(3 * time.Minute)
		s.ok("cluster set --keep-audit 730d")

		b := s.sim.Cluster.Hosts["kvm-b"]
		b.PowerOn()
		b.StartDaemon() // without its background tasks
		assert.Equal(s, 3650*settingsDay, s.keeper("kvm-b").Retention().KeepAudit)
		assert.Equal(s, 90*settingsDay, s.keeper("kvm-b").Current().Alarms.SnapshotAge, "no alarm comes from the default")
		require.NoError(s, s.keeper("kvm-b").Pass(ctx))
		assert.Equal(s, 730*settingsDay, s.keeper("kvm-b").Retention().KeepAudit)
	})
}

func TestHostWithoutSettingsPrunesOnceItsStorageHasHadTime(t *testing.T) {
	withSettings(t, func(s shell) {
		time.Sleep(20 * time.Minute)
		assert.Equal(s, 365*settingsDay, s.keeper("kvm-a").Retention().KeepAudit)
	})
}

func TestSettingsInAMissingVGAreNotAbsent(t *testing.T) {
	withSettings(t, func(s shell) {
		s.ok("cluster set --keep-audit 730d")
		for _, h := range s.sim.Cluster.Hosts {
			require.NoError(s, h.LVM.LockStop("vg_san"))
		}
		require.NoError(s, s.sim.Cluster.SAN.RemoveVG("vg_san"))
		s.sim.StopLoops[s.sim.A]()
		s.sim.A.StopDaemon()
		s.sim.Launch(s.sim.A)

		s.reloadKeys("kvm-a", config.Values{"snapshot-age": "7d"})
		_, err := s.clusterRecord()
		require.ErrorIs(s, err, record.ErrNone, "the daemon creates no rival")
		assert.True(s, s.keeper("kvm-a").ZeroFirst(ctx, "vg_two"))

		assert.Contains(s, api.OneLine(s.ok("cluster set --keep-audit 400d")), "the earlier settings are given up")
		assert.False(s, s.keeper("kvm-a").ZeroFirst(ctx, "vg_two"))
		assert.Equal(s, 400*settingsDay, s.keeper("kvm-b").Retention().KeepAudit)
	})
}

func TestHostWithThePreviousReleaseIsNamed(t *testing.T) {
	withSettings(t, func(s shell) {
		s.sim.Cluster.Hosts["kvm-b"].Release.Set(cluster.PreviousRelease)
		assert.Contains(s, api.OneLine(s.ok("cluster set --zero-on-delete on")), "kvm-b applies only its own virtlvm.toml")
		assert.Equal(s, []string{"kvm-b"}, s.keeper("kvm-a").Survey(ctx).Older)
	})
}
