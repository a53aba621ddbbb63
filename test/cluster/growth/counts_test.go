package growth

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

// reportsOf returns how many reports of LVM and how many queries of lvmlockd a command needs.
func (s site) reportsOf(line string) (total int) {
	s.settle()
	s.takePrograms()
	s.ok(line)
	for _, h := range s.sim.Cluster.Hosts {
		ran := h.Programs.Take()
		total += ran["lvs"] + ran["vgs"] + ran["lvmlockctl"]
	}
	return total
}

func TestPlansSurveyOnce(t *testing.T) {
	suite.Ordinary(t)
	const guests = 24
	withSite(t, guests, func(s site) {
		s.define()
		s.addLeftovers()
		for _, line := range []string{
			"guest delete g* --plan --parallel 1", "guest set --all --cpu-weight 200 --plan --parallel 1", "volume prune --plan",
		} {
			assert.Less(t, s.reportsOf(line), guests/2, line)
		}
	})
}

func TestPlansOfStartsAndMigrationsShareTheirListings(t *testing.T) {
	suite.Ordinary(t)
	const guests = 16
	withSite(t, guests, func(s site) {
		assertShared := func(line string) {
			s.settle()
			s.takePrograms()
			s.ok(line)
			for name, h := range s.sim.Cluster.Hosts {
				ran := h.Programs.Take()
				assert.Less(t, ran["lvs"], guests/4, "%s on %s: %v", line, name, ran)
			}
		}
		s.ok(s.creation())
		assertShared("guest start --all --plan --parallel 1")
		s.ok("guest start --all --on kvm-a --parallel 1")
		assertShared("host drain kvm-a --plan")
		assertShared("cluster balance --plan")
	})
}

func TestPlansOfABatchAreThoseOfSingleGuests(t *testing.T) {
	suite.Ordinary(t)
	withSite(t, 3, func(s site) {
		s.ok(s.creation())
		s.ok("snapshot create g0002 one")
		s.ok("guest stop g* --force")
		stranger := cluster.XML("stranger", cluster.UUID(9), cluster.Disk{Path: "g0001-vda", Format: "qcow2"})
		_, err := s.sim.Cluster.Hosts["kvm-b"].Virt.Define(ctx, stranger)
		require.NoError(t, err)
		s.settle()

		lines := json.NewDecoder(strings.NewReader(s.ok("guest delete g* --plan --json")))
		for _, guest := range s.guests {
			var together struct{ Plan api.CommandPlan }
			require.NoError(t, lines.Decode(&together))
			var alone api.CommandPlan
			require.NoError(t, json.Unmarshal([]byte(s.ok("guest delete --plan --json "+guest)), &alone))
			assert.Equal(t, alone.Volumes, together.Plan.Volumes, guest)
			assert.Equal(t, alone.Digest, together.Plan.Digest, guest)
		}

		s.ok("guest delete g*")
		assert.True(t, s.sim.Exists("vg_san/g0001-vda"))
		assert.False(t, s.sim.Exists("vg_san/g0002-vda"))
	})
}

func TestBackupsOfOneGuestIgnoreTheOthers(t *testing.T) {
	suite.Ordinary(t)
	var foreignReads atomic.Int64
	count := func(_ *cluster.Host, d *deps.Deps) {
		d.Files.Fault = func(path string, _, _ int64) error {
			if strings.Contains(path, "/g0002/") {
				foreignReads.Add(1)
			}
			return nil
		}
	}
	withSite(t, 2, func(s site) {
		s.define()
		s.ok("backup create g0001 --to-dir " + s.sim.Dir)
		s.replicateBackups()
		for _, line := range []string{
			"backup list g0001", "backup create g0001", "backup verify g0001", "backup prune g0001 --keep-last 1",
			"backup restore g0001 --plan",
		} {
			s.ok(line)
			assert.Zero(t, foreignReads.Swap(0), line)
		}
		s.ok("backup list")
		assert.Positive(t, foreignReads.Load())
	}, count)
}

func TestLargeClusterSharesItsListOfGuests(t *testing.T) {
	suite.Ordinary(t)
	withSite(t, 2*backupdir.MaxInlineGuests, func(s site) {
		s.define()
		lists := func() []string {
			paths, err := filepath.Glob(filepath.Join(s.sim.Dir, ".guests-*"))
			require.NoError(t, err)
			return paths
		}
		s.ok("backup create g0001 g0002 --to-dir " + s.sim.Dir)
		assert.Less(t, s.manifestSize(), int64(2000))
		require.Len(t, lists(), 1)

		require.NoError(t, os.WriteFile(lists()[0], []byte("damaged"), 0o600))
		s.ok("backup create g0002")
		require.NoError(t, s.sim.A.Virt.Undefine(ctx, "g0002", false))
		s.settle()
		s.ok("backup create g0001")
		require.Len(t, lists(), 2)
		restoration := func(from string) string {
			output, _ := s.run("cluster restore --plan --from " + from)
			return strings.Join(strings.Fields(output), " ")
		}
		assert.Regexp(t, "had been deleted, [^:]*: g0002", restoration(s.sim.Dir))
		assert.NotContains(t, restoration(s.sim.Dir), "lack their list")

		remote := t.TempDir()
		s.ok("backup copy g0001 --remote " + remote)
		for _, path := range lists() {
			require.NoError(t, os.Remove(path))
		}
		require.NoError(t, s.sim.A.Virt.Undefine(ctx, "g0064", false))
		assert.Regexp(t, "existed, but are missing, [^:]*: g0064", restoration(remote))
		assert.Contains(t, restoration(s.sim.Dir), "some backups lack their list of guests")
		assert.NotContains(t, restoration(s.sim.Dir), "had been deleted")
		s.ok("backup verify g0001")
		s.ok("backup restore g0002")
	})
}
