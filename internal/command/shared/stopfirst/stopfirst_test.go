package stopfirst

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
)

func TestAppliesToADefinedGuestThatRuns(t *testing.T) {
	guestIn := func(state string, isDefined bool) (guest lookup.Guest) {
		guest.Name = "vm1"
		guest.Host = "kvm-a"
		guest.State = state
		guest.Defined = isDefined
		return guest
	}

	assert.True(t, Applies(t.Context(), guestIn("running", true)))
	assert.False(t, Applies(t.Context(), guestIn("running", false)), "transient")
	assert.False(t, Applies(t.Context(), guestIn("", true)), "shut off")
	assert.False(t, Applies(t.Context(), guestIn(api.Unknown, true)))
	assert.Equal(t, []string{"guest vm1 is running on kvm-a, and must be stopped first with 'virtlvm guest stop vm1'"},
		Notes(guestIn("running", true)))
}
