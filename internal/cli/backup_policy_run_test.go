package cli

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestPolicyRunGivesUpOnGuestsThatStayOutOfReach(t *testing.T) {
	cluster := api.ClusterGuests{Unreachable: []string{"kvm-b"}, Guests: []api.ClusterGuest{
		{Name: "running", Host: "kvm-a"},
		{Name: "stopped"},
		{Name: "silent", Host: "kvm-b"},
		{Name: "blocked", Wanted: "running", HA: &api.GuestHA{State: "blocked"}},
	}}
	absent := absences{}
	later := noon.Add(time.Hour)
	for guest, givesUp := range map[string]bool{"running": false, "stopped": false, "silent": true, "blocked": true, "unlisted": true} {
		assert.False(t, absent.observe(cluster, guest, noon), guest)
		assert.Equal(t, givesUp, absent.observe(cluster, guest, later), guest)
	}

	assert.False(t, absent.observe(api.ClusterGuests{Guests: cluster.Guests}, "silent", later))
	assert.False(t, absent.observe(cluster, "silent", later), "its host has answered in between")
}
