package node

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

func TestGuestEntries(t *testing.T) {
	entries := guestEntries("kvm-a",
		[]*domain.Domain{{Name: "web", UUID: "1"}, {Name: "crashed", UUID: "2"}, {Name: "idle", UUID: "3"}},
		running.Snapshot{ByUUID: map[string]running.Guest{
			"1": {Name: "web", UUID: "1", State: "running", Alive: running.Alive, ID: 7},
			"2": {Name: "crashed", UUID: "2", State: "running", Alive: running.Gone, ID: 7},
			"4": {Name: "transient", UUID: "4", State: "running", Alive: running.Unknown, ID: 7},
		}})
	assert.ElementsMatch(t, []api.GuestEntry{
		{Name: "web", UUID: "1", Host: "kvm-a", State: "running", ID: 7},
		{Name: "crashed", UUID: "2", Host: "kvm-a", State: "shut off"},
		{Name: "idle", UUID: "3", Host: "kvm-a", State: "shut off"},
		{Name: "transient", UUID: "4", Host: "kvm-a", State: "unknown"},
	}, entries)
}
