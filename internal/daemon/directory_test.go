package daemon

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/domain"
	"virtlvm/internal/guests"
)

func TestGuestEntries(t *testing.T) {
	status := []byte(`<domstatus><vcpus><vcpu id='0'/></vcpus><domain type='kvm' id='7'/></domstatus>`)
	entries := guestEntries("kvm-a",
		[]*domain.Domain{{Name: "web", UUID: "1"}, {Name: "crashed", UUID: "2"}, {Name: "idle", UUID: "3"}},
		guests.Snapshot{ByUUID: map[string]guests.Guest{
			"1": {Name: "web", UUID: "1", State: "running", Alive: guests.Alive, XML: status},
			"2": {Name: "crashed", UUID: "2", State: "running", Alive: guests.Gone, XML: status},
			"4": {Name: "transient", UUID: "4", State: "running", Alive: guests.Unknown, XML: status},
		}})
	assert.ElementsMatch(t, []api.GuestEntry{
		{Name: "web", UUID: "1", Host: "kvm-a", State: "running", ID: 7},
		{Name: "crashed", UUID: "2", Host: "kvm-a", State: "shut off"},
		{Name: "idle", UUID: "3", Host: "kvm-a", State: "shut off"},
		{Name: "transient", UUID: "4", Host: "kvm-a", State: "unknown"},
	}, entries)
}
