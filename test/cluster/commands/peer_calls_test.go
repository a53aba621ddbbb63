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
// Append a new call to it. Never change a line, except to append "retired" once no supported release makes the call.
func TestPeerProtocolIsKept(t *testing.T) {
	suite.Ordinary(t)
	featureOf := map[string]string{"0.5.0": "", "0.6.0": "", "0.7.0": api.FeatureHostFailures} // by first release
	recorded, err := os.ReadFile("testdata/peer-calls.txt")
	require.NoError(t, err)

	var kept []string
	for line := range strings.Lines(string(recorded)) {
		fields := strings.Fields(line)
		if slices.Contains(fields, "retired") {
			continue
		}
		require.Len(t, fields, 3, line)
		require.Contains(t, featureOf, fields[1], line)
		kept = append(kept, fmt.Sprintln(fields[0], featureOf[fields[1]], fields[2]))
	}

	var served []string
	for _, route := range cluster.New(t, "kvm-a").Hosts["kvm-a"].Node().PeerRoutes() {
		served = append(served, fmt.Sprintln(route.Path, route.Feature, route.MaxBody))
	}
	assert.ElementsMatch(t, kept, served)
}
