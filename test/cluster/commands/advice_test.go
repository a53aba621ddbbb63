package commands

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/admin"
	"virtlvm/test/cluster/suite"
)

const adviceKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"

func TestExportFollowsTheGuest(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("guest stop web1 --force")
		s.ok("guest start web1 --on kvm-b")
		file := s.sim.Dir + "/disk.qcow2"
		output := s.ok("volume export web1:vda " + file)
		assert.Contains(s, output, file+" on kvm-b")
		assert.Contains(s, output, "'scp -p kvm-b:"+file+" "+file+"'")
		assert.Contains(s, s.ok("volume snapshot web1:vda --to-file "+file+".2"), " on kvm-b")
		assert.Contains(s, s.refused("volume export web1:vda "+file), "--host kvm-b", "the caller would read the old file")
		assert.Contains(s, s.ok("list"), "running")

		s.ok("guest stop web1 --force")
		s.ok("guest start web1 --on kvm-a")
		assert.Contains(s, s.refused("volume export web1:vda "+file), "on kvm-a, where guest web1 runs")
	})
}

func TestVolumeMoveTakesTheSnapshotsAlong(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("snapshot create web1 one")
		s.ok("volume move web1:vda --to-vg vg_two")
		s.ok("volume prune --yes")
		s.ok("guest stop web1 --force")
		assert.NotContains(s, s.volumes(), "vg_san/web1-vda")

		s.ok("volume move web1:vda --to-vg vg_san")
		s.ok("volume prune --yes")
		assert.NotContains(s, s.volumes(), "vg_two/web1-vda")
		s.ok("snapshot revert web1 one --yes")
		s.ok("guest start web1")
	})
}

func TestSeedStaysChangeable(t *testing.T) {
	suite.Ordinary(t)
	for name, lines := range map[string][]string{
		"thin restore": {"backup create cloud --to-dir $DIR", "backup restore cloud --dir $DIR --thin --yes"},
		"thin move":    {"guest move cloud --to-vg vg_two --thin"},

		"volume move": {"volume move cloud:vdb --to-vg vg_two --thin"},
		"revert":      {"snapshot create cloud one", "snapshot revert cloud one --yes"},
	} {
		t.Run(name, func(t *testing.T) {
			key := filepath.Join(t.TempDir(), "key.pub")
			require.NoError(t, os.WriteFile(key, []byte(adviceKey+" one"), 0o600))
			inShell(t, func(s shell) {
				s.ok("guest create cloud --image vg_san/base --vg vg_san --memory 48M --network none --ssh-key " + key)
				for _, line := range lines {
					s.ok(os.Expand(line, func(string) string { return s.sim.Dir }))
				}
				require.NoError(s, os.WriteFile(key, []byte(adviceKey+" two"), 0o600))
				assert.Contains(s, s.ok("guest set cloud --ssh-key "+key), "cloud-init seed")
			})
		})
	}
}

// The simulated QEMU cannot read a backup, and writes over a seed when it starts, so this test checks only the definition.
func TestSeedOfARunningGuestStaysRaw(t *testing.T) {
	suite.Ordinary(t)
	key := filepath.Join(t.TempDir(), "key.pub")
	require.NoError(t, os.WriteFile(key, []byte(adviceKey+" one"), 0o600))
	inShell(t, func(s shell) {
		seedLayers := func() []admin.Layer {
			for _, dom := range s.sim.Observe().Hosts["kvm-a"].Defined {
				if dom.Name == "cloud" {
					return dom.Disks[slices.IndexFunc(dom.Disks, func(d admin.Disk) bool { return d.Target == "vdb" })].Layers
				}
			}
			return nil
		}
		s.ok("guest create cloud --image vg_san/base --vg vg_san --memory 48M --network none --ssh-key " + key)
		s.ok("backup create cloud --to-dir " + s.sim.Dir)
		s.ok("guest start cloud --on kvm-a")
		s.ok("guest move cloud --to-vg vg_two --to-format qcow2")
		assert.Equal(s, []admin.Layer{{Volume: "vg_two/cloud-vdb", Format: "raw"}}, seedLayers())

		s.ok("guest stop cloud --force")
		output, _ := s.run("backup restore cloud --start --yes --dir " + s.sim.Dir)
		require.Contains(s, output, "which is copied while the guest runs")
		layers := seedLayers()
		require.Len(s, layers, 1, "the seed must not depend on the backup")
		assert.Equal(s, "raw", layers[0].Format)
	})
}

func TestSpaceOffersNoMediumThatASnapshotNeeds(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("guest stop web1 --force")
		s.ok("volume create vg_san/cd --size 4M")
		s.ok("guest attach web1 vg_san/cd --cdrom")
		s.ok("snapshot create web1 one")
		s.ok("guest detach web1 vg_san/cd")
		assert.NotContains(s, s.ok("vg space vg_san"), "volume delete vg_san/cd")

		s.ok("snapshot delete web1 one --yes")
		assert.Contains(s, s.ok("vg space vg_san"), "volume delete vg_san/cd")
	})
}

func TestShowNamesDroppedDisks(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("guest stop web1 --force")
		s.ok("backup create web1 --to-dir " + s.sim.Dir)
		s.ok("snapshot create web1 one")
		s.ok("guest attach web1 --size 4M --target vdb")
		s.ok("snapshot revert web1 one --yes")
		s.ok("guest attach web1 --size 4M --target vdc")
		s.ok("backup restore web1 --yes --dir " + s.sim.Dir)
		output := s.ok("guest show web1")
		assert.Regexp(s, `web1-vdb.*former disk`, output)
		assert.Regexp(s, `web1-vdc.*former disk`, output)
	})
}

func TestPruneWarnsOfAnUndoOnlyIfThereIsOne(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("guest stop web1 --force")
		s.ok("backup create web1 --to-dir " + s.sim.Dir)
		s.ok("backup restore web1 --yes --dir " + s.sim.Dir)
		assert.Contains(s, s.ok("volume prune --plan"), "cannot be undone")

		s.ok("backup restore web1 --undo --yes")
		output := s.ok("volume prune --plan")
		assert.NotContains(s, output, "cannot be undone")
		assert.Contains(s, output, "has all that its guest wrote")
	})
}
