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
	firstRelease := map[string]string{"": api.OldestPeer, api.FeatureSafeDefaults: "0.6.0"} // by feature
	var served []string
	for _, route := range cluster.New(t, "kvm-a").Hosts["kvm-a"].Node().PeerRoutes() {
		require.Contains(t, firstRelease, route.Feature, route.Path)
		served = append(served, fmt.Sprintln(route.Path, firstRelease[route.Feature], route.MaxBody))
	}
	recorded, err := os.ReadFile("testdata/peer-calls.txt")
	require.NoError(t, err)
	assert.ElementsMatch(t, slices.Collect(strings.Lines(string(recorded))), served)
}
