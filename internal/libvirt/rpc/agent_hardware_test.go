package rpc

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// scriptedAgent returns the results by command, and refuses any other.
func scriptedAgent(results map[string]string) agent {
	return func(request string) (string, error) {
		for command, result := range results {
			if strings.Contains(request, `"`+command+`"`) {
				return `{"return":` + result + `}`, nil
			}
		}
		return "", errors.New("the command is disabled")
	}
}

func TestAgentReportsWhatIsOnline(t *testing.T) {
	const cpus = `[{"logical-id":0,"online":true,"can-offline":false},{"logical-id":1,"online":false}]`
	const blocks = `[{"phys-index":0,"online":true},{"phys-index":1,"online":true},{"phys-index":32,"online":false}]`
	for name, test := range map[string]struct {
		blockInfo string
		want      api.GuestSize
	}{
		"Linux":         {`{"size":134217728}`, api.GuestSize{CPUs: 1, Memory: 256 << 20}},
		"no blocks":     {"", api.GuestSize{CPUs: 1}},
		"absurd blocks": {`{"size":9000000000000000000}`, api.GuestSize{CPUs: 1}},
	} {
		results := map[string]string{"guest-get-vcpus": cpus, "guest-get-memory-blocks": blocks}
		if test.blockInfo != "" {
			results["guest-get-memory-block-info"] = test.blockInfo
		}
		seen, err := scriptedAgent(results).hardware()
		require.NoError(t, err, name)
		assert.Equal(t, test.want, seen.online(), name)
	}

	_, err := scriptedAgent(map[string]string{"guest-get-vcpus": `"many"`}).hardware()
	require.ErrorContains(t, err, "reply to guest-get-vcpus is invalid")
}

func TestAgentActivatesOnlyWhatIsOffline(t *testing.T) {
	var requests []string
	guest := agent(func(request string) (string, error) {
		requests = append(requests, request)
		return `{"return":1}`, nil
	})
	require.NoError(t, guest.activate(guestHardware{
		cpus:   []guestCPU{{ID: 0, Online: true}, {ID: 1}},
		blocks: []guestBlock{{Index: 0, Online: true}, {Index: 32}},
	}))
	assert.Equal(t, []string{
		`{"execute":"guest-set-vcpus","arguments":{"vcpus":[{"logical-id":1,"online":true}]}}`,
		`{"execute":"guest-set-memory-blocks","arguments":{"mem-blocks":[{"phys-index":32,"online":true}]}}`,
	}, requests)
}
