package offsite_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestExpiry(t *testing.T) {
	t.Parallel()
	server := newServer(t, false)
	for name, test := range map[string]func(*testing.T, *quickSite){
		"manual backups do not count": func(t *testing.T, s *quickSite) {
			scheduled := s.save(true).Latest
			s.policy = ""
			want := []string{scheduled, s.save(true).Latest, s.save(true).Latest}
			assert.Equal(t, want, s.intact())
		},
		"the backup of an operator displaces none": func(t *testing.T, s *quickSite) {
			scheduled := s.save(true).Latest
			s.policy = ""
			manual := s.save(true).Latest
			require.NoError(t, os.RemoveAll(s.Path))
			s.operatorPolicy = "nightly"
			want := []string{scheduled, manual, s.save(true).Latest}
			assert.Equal(t, want, s.intact())
		},
		"the last copy of a disk stays": func(t *testing.T, s *quickSite) {
			s.disks = []string{"vda", "vdb"}
			s.save(true)
			s.disks = []string{"vda"}
			assert.Zero(t, s.save(true).Expired)
			s.settings.Disks = s.disks
			assert.Equal(t, 1, s.upload().Expired)
		},
		"a clock that was ahead costs no backup": func(t *testing.T, s *quickSite) {
			s.settings.Keep[0].Retention = api.Retention{Daily: 4}
			start := s.now
			var ids []string
			for _, day := range []int{0, 365, 1, 2, 3} {
				s.now = start.AddDate(0, 0, day)
				ids = append(ids, s.save(true).Latest)
			}
			assert.Equal(t, ids, s.intact())
			e, _ := s.remote.Catalog(t.Context(), s.guest()).Until(s.now.Add(-time.Hour), s.now).Find("")
			assert.Equal(t, ids[3], e.ID)
			require.NoError(t, os.RemoveAll(s.Path)) // the next ID is lower than those in the remote
			s.restores(s.save(true).Latest)
		},
		"nothing is read back if nothing can be deleted": func(t *testing.T, s *quickSite) {
			s.save(true)
			s.far.refuses = func(verb, name string) bool {
				assert.False(t, verb == "read" && strings.HasSuffix(name, ".qcow2"))
				return verb == "delete"
			}
			assert.Contains(t, fmt.Sprint(s.save(true).Notes), "an expired chain remains")
		},
		"another cluster's chains stay until they are taken over": func(t *testing.T, s *quickSite) {
			s.save(true)
			s.settings.Cluster = theirs
			assert.Contains(t, fmt.Sprint(s.save(false).Notes), "chains of another cluster")
			assert.Len(t, s.guest().Chains, 2)
			taken, err := s.remote.TakeOver(t.Context(), theirs, []string{s.UUID})
			require.NoError(t, err)
			assert.Equal(t, 1, taken)
			assert.Equal(t, 1, s.upload().Expired)
		},
		"a drill's chain does not become the latest when it is taken over": func(t *testing.T, s *quickSite) {
			s.save(true)
			drill := newQuickSite(t, s.far, 1)
			drill.settings.Cluster = theirs
			drill.now = s.now.Add(-time.Minute)
			drill.save(true)
			latest := s.save(false).Latest
			_, err := s.remote.TakeOver(t.Context(), ours, []string{s.UUID})
			require.NoError(t, err)
			s.restores(latest)
			assert.Equal(t, api.BackupCopyResult{Latest: latest, Expired: 1}, s.upload())
		},
		"only its own cluster adopts a chain of release 0.3.0": func(t *testing.T, s *quickSite) {
			s.save(true)
			chain := filepath.Dir(s.glob("*")[0])
			require.NoError(t, os.Rename(chain, strings.TrimSuffix(chain, ".0001."+ours)))
			drill := newQuickSite(t, s.far, 1)
			drill.settings.Cluster = theirs
			assert.Zero(t, drill.save(true).Expired)
			assert.NotContains(t, fmt.Sprint(s.save(false).Notes), "begins a chain")
			assert.Equal(t, 1, s.save(true).Expired)
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, newQuickSite(t, server.newRemote(t), 1)) })
	}
}
