package commands

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

// testdata/peer-calls.txt records the released protocol: each path, its first release and the size limit of a request.
// Append a new call to it, and never change a line.
func TestPeerProtocolIsKept(t *testing.T) {
	suite.Ordinary(t)
	features := api.Features()
	releases := []api.Version{
		{Commit: cluster.FirstRelease},
		{Commit: cluster.SecondRelease, Extends: true},
		{Commit: "e2709d5", Extends: true},
		{Commit: "24c8fcac", Features: features[:slices.Index(features, api.FeatureBuses)]},
		{Commit: "0.3.0", Features: features[:slices.Index(features, api.FeatureTags)+1]},
		{Commit: "0.4.0", Features: features[:slices.Index(features, api.FeatureDisks)+1]},
		{Commit: "0.5.0", Features: features[:slices.Index(features, api.FeatureEveryday)+1]},
		{Commit: "0.6.0", Features: features},
	}
	var served []string
	for _, route := range cluster.New(t, "kvm-a").Hosts["kvm-a"].Node().PeerRoutes() {
		first := slices.IndexFunc(releases, func(v api.Version) bool { return route.Feature == "" || v.Has(route.Feature) })
		require.GreaterOrEqual(t, first, 0, "%s has an unlisted feature", route.Path)
		served = append(served, fmt.Sprintln(route.Path, releases[first].Commit, route.MaxBody))
	}
	recorded, err := os.ReadFile("testdata/peer-calls.txt")
	require.NoError(t, err)
	assert.ElementsMatch(t, slices.Collect(strings.Lines(string(recorded))), served)
}
