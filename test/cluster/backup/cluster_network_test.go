package backup

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const (
	webFilter  = `<filter name="web"><filterref filter="base"/><filterref filter="clean-traffic"/></filter>`
	baseFilter = `<filter name="base"><rule action="drop" direction="in"><all/></rule></filter>`
	lanNetwork = `<network><name>lan</name><bridge name="virbr7"/></network>`
)

func putObject(t *testing.T, h *cluster.Host, dir, name, xml string) {
	require.NoError(t, os.MkdirAll(h.Dir+dir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(h.Dir+dir, name+".xml"), []byte(xml), 0o600))
}

func objectOn(h *cluster.Host, dir, name string) string {
	text, _ := objects.Files(h.Dir).Definition(dir, name)
	return text
}

// loseFilteredGuest backs up a guest with two filters and a network, and removes all of them.
func loseFilteredGuest(t *testing.T, s *rig.BackupSim) {
	s.AddGuest(1)
	putObject(t, s.A, objects.FilterDir, "web", webFilter)
	putObject(t, s.A, objects.FilterDir, "base", baseFilter)
	putObject(t, s.A, objects.FilterDir, "clean-traffic", `<filter name="clean-traffic"/>`)
	putObject(t, s.A, objects.FilterDir, "unused", `<filter name="unused"/>`)
	putObject(t, s.A, objects.NetworkDir, "lan", lanNetwork)
	nic := `<interface type="network"><mac address="52:54:00:00:00:01"/><source network="lan"/><filterref filter="web"/></interface>`
	_, err := s.A.Virt.Define(ctx, []byte(strings.Replace(s.DefinitionOf(s.A, "vm1"), "</devices>", nic+"</devices>", 1)))
	require.NoError(t, err)
	saveGuest(s, "vm1")
	loseGuests(s, "vm1")
	require.NoError(t, os.RemoveAll(s.A.Dir+objects.FilterDir))
	require.NoError(t, os.RemoveAll(s.A.Dir+objects.NetworkDir))
}

func TestClusterRestoreBringsBackFiltersAndNetworks(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		loseFilteredGuest(t, s)
		otherBase := `<filter name="base"/>`
		putObject(t, s.B, objects.FilterDir, "base", otherBase)

		args, err := json.Marshal(api.ClusterRestoreArgs{From: s.Dir})
		require.NoError(t, err)
		request := api.CommandRequest{Kind: api.KindClusterRestore, Args: args, Cause: "operator uid 0"}
		plan, err := s.A.Node().Commands().Preview(ctx, request)
		require.NoError(t, err)
		shown, err := json.Marshal(plan)
		require.NoError(t, err)
		for _, text := range []string{"network filter web", "network lan", "network filter base on kvm-b differs"} {
			assert.Contains(t, string(shown), text)
		}
		assert.Empty(t, objectOn(s.A, objects.FilterDir, "web"), "a plan changes nothing")

		result, c := restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir})
		assert.Equal(t, api.ClusterRestoreResult{Restored: []string{"vm1"}, Networks: []string{"lan"}, Filters: []string{"web"}}, result)
		assert.NotContains(t, c.Outcome, "comes without network")
		for _, h := range s.Live() {
			assert.Equal(t, webFilter, objectOn(h, objects.FilterDir, "web"))
			networks, err := objects.Files(h.Dir).Networks()
			require.NoError(t, err)
			require.Len(t, networks, 1)
			assert.True(t, networks[0].Active && networks[0].Autostart)
			names, err := objects.Files(h.Dir).Names(objects.FilterDir)
			require.NoError(t, err)
			assert.Subset(t, []string{"web", "base"}, names)
		}
		assert.Equal(t, otherBase, objectOn(s.B, objects.FilterDir, "base"))
		assert.NotEqual(t, baseFilter, objectOn(s.A, objects.FilterDir, "base"), "the hosts must not disagree")
	})
}

func TestClusterRestoreDefinesNoMappedNetwork(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		loseFilteredGuest(t, s)
		result, _ := restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir, Networks: map[string]string{"lan": "none"}})
		assert.Equal(t, api.ClusterRestoreResult{Restored: []string{"vm1"}, Filters: []string{"base", "web"}}, result)
		assert.Empty(t, objectOn(s.B, objects.NetworkDir, "lan"))
	})
}

func grantsOf(s *rig.BackupSim) []api.Grant {
	grants, err := access.Read(ctx, s.B.Node().Deps().Records())
	require.NoError(s.T, err)
	return grants
}

func TestGrantsReturnOnlyWithALostRecord(t *testing.T) {
	suite.Ordinary(t)
	grant := api.AccessGrantArgs{Group: "daemon", Tag: "red", Role: api.RoleOperator} // every system has that group
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindAccessGrant, grant)
		saveGuest(s, "vm1")
		s.Must(api.KindAccessRevoke, api.AccessRevokeArgs{Group: "daemon"}) // which removes the record
		loseGuests(s, "vm1")
		restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir})
		assert.Empty(t, grantsOf(s))
	})
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindAccessGrant, grant)
		before := grantsOf(s)
		guestInTwoVGs(s)
		loseVG(s, "vg_san")
		notice(s)
		result, _ := restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir, ToVG: "vg_two"})
		assert.Equal(t, before, result.Grants)
		assert.Equal(t, before, grantsOf(s))

		s.Must(api.KindAccessRevoke, api.AccessRevokeArgs{Group: "daemon"})
		_, c := restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir})
		assert.Empty(t, grantsOf(s))
		assert.Contains(t, c.Outcome, "virtlvm access grant daemon --tag red --role operator --max-snapshots 3")
	})
}
