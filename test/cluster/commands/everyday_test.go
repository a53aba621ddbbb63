package commands

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// shell types command lines on kvm-a.
type shell struct {
	*testing.T
	sim *rig.AdminSim
}

// inShell runs a test on two hosts with the running guest web1.
func inShell(t *testing.T, test func(shell)) {
	synctest.Test(t, func(t *testing.T) {
		s := shell{t, rig.NewAdminSim(t, []string{"kvm-a", "kvm-b"})}
		s.ok("volume create vg_san/base --size 4M --thin")
		s.ok("volume template vg_san/base")
		s.create("web1")
		test(s)
	})
}

func (s shell) create(guest string) {
	s.ok("guest create " + guest + " --image vg_san/base --vg vg_san --memory 48M --network none --tag web --start")
}

func (s shell) run(line string) (output string, exitCode int) {
	defer s.sim.Observe()
	return s.sim.Type("kvm-a", strings.Fields(line)...)
}

func (s shell) ok(line string) string {
	s.Helper()
	output, exitCode := s.run(line)
	require.Zero(s, exitCode, "%s: %s", line, output)
	return output
}

func (s shell) refused(line string) string {
	s.Helper()
	output, exitCode := s.run(line)
	require.NotZero(s, exitCode, "%s: %s", line, output)
	return output
}

// volumes returns the names of all volumes but the records.
func (s shell) volumes() []string {
	all := slices.Sorted(maps.Keys(s.sim.Volumes()))
	return slices.DeleteFunc(all, func(name string) bool { return strings.Contains(name, "/virtlvm-") })
}

func (s shell) space(vg string) api.VGSpace {
	var all []api.VGSpace
	require.NoError(s, json.Unmarshal([]byte(s.ok("vg space --json "+vg)), &all))
	return all[0]
}

func TestOldLayerNamesTheCurrentDisk(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("snapshot create web1 one")
		s.ok("guest stop web1 --force")
		assert.Contains(s, s.ok("volume export vg_san/web1-vda "+s.sim.Dir+"/old.qcow2"), "specify web1:vda")
		assert.Contains(s, s.ok("volume copy vg_san/web1-vda vg_two/old"), "specify web1:vda")
		assert.NotContains(s, s.ok("volume export web1:vda "+s.sim.Dir+"/new.qcow2"), "outdated")
		assert.Contains(s, s.refused("volume show web1:vdz"), "vda")
	})
}

func TestPruneTakesOnlyLeftovers(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("guest attach web1 --size 4M")
		s.ok("guest detach web1 vdb --persistent")
		s.ok("snapshot create web1 one")
		s.ok("guest move web1 --to-vg vg_two")
		before := s.space("vg_san")
		assert.Positive(s, before.Leftovers)
		assert.Positive(s, before.Unattached)
		assert.Positive(s, s.space("vg_two").Snapshots)

		moved := slices.DeleteFunc(s.volumes(), func(name string) bool { return !strings.HasPrefix(name, "vg_two/") })
		s.ok("volume prune --plan")
		assert.Equal(s, before, s.space("vg_san"))
		s.ok("volume prune")
		assert.Equal(s, append([]string{"vg_san/base", "vg_san/web1-vdb"}, moved...), s.volumes())
		assert.Equal(s, before.Free+before.Leftovers, s.space("vg_san").Free)
		s.ok("snapshot revert web1 one --force --start")
	})
}

func TestPruneKeepsTheOnlyCopyOfADisk(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("guest attach web1 --size 4M")
		s.ok("guest move web1 --to-vg vg_two --disk vdb")
		s.ok("guest detach web1 vdb --persistent")
		s.ok("volume delete vg_two/web1-vdb")
		assert.Contains(s, s.ok("volume prune"), "keep")
		assert.Contains(s, s.volumes(), "vg_san/web1-vdb")
	})
}

func TestMoveDeletesItsSource(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("snapshot create web1 one")
		assert.NotRegexp(s, "delete it", s.ok("guest move web1 --to-vg vg_two --delete-source"))
		assert.Zero(s, s.space("vg_san").Leftovers)
		s.ok("guest move web1 --to-vg vg_san --delete-source")
		assert.NotContains(s, strings.Join(s.volumes(), " "), "vg_two/")
	})
}

func TestRefusedDiskLeavesNoVolume(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		before := s.volumes()
		s.refused("guest attach web1 --size 4M --target vda")
		s.refused("guest attach web1 --size 4M --vg missing")
		assert.Equal(s, before, s.volumes())
	})
}

func TestRefusedRevertKeepsTheGuestRunning(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("snapshot create web1 one")
		s.refused("snapshot revert web1 two --force")
		s.refused("snapshot revert web1 one --force --keep-as one")
		s.ok("guest attach web1 --size 4M")
		_, err := s.sim.A.Run("lvchange", "--addtag", model.TagShared, "vg_san/web1-vdb") // a snapshot refuses it
		require.NoError(s, err)
		s.refused("snapshot revert web1 one --force --keep-as two")
		assert.Equal(s, "web1\n", s.ok("list --names --state running"))
	})
}

func TestGuestsOfATagAreSpreadAndDeleted(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.create("web2")
		s.ok("guest stop --tag web --force")
		s.ok("guest start --tag web")
		assert.NotEmpty(s, s.ok("list --names --on kvm-a"))
		assert.NotEmpty(s, s.ok("list --names --on kvm-b"))

		s.ok("guest stop web2 --force")
		assert.Regexp(s, `web1 +failed .*\nweb2 +ok `, s.refused("guest delete --tag web"))
		assert.Equal(s, "web1\n", s.ok("list --names"))
	})
}

func TestListNamesAHostThatIsDown(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.sim.Fail("kvm-b")
		assert.Contains(s, s.ok("list"), "the unregistered guests of kvm-b are missing")
	})
}
