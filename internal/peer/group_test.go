package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/peer/hosts"
)

func TestGroupHasTheConfiguredLimits(t *testing.T) {
	cfg := settings(nil)
	cfg.Parallel = 3
	cfg.CallTimeout = time.Second
	names := []string{"kvm-b", "kvm-c"}
	assert.Equal(t, hosts.Group{Names: names, Timeout: time.Second, Parallel: 3}, peersOf(t, cfg).Group(names))
}
