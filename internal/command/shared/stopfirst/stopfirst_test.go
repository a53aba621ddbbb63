package stopfirst

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
)

func TestAppliesOnlyToThePreviewForADefinedGuestThatRuns(t *testing.T) {
	guestIn := func(state string, isDefined bool) (guest lookup.Guest) {
		guest.Name = "vm1"
		guest.Host = "kvm-a"
		guest.State = state
		guest.Defined = isDefined
		return guest
	}

	assert.True(t, outlastsStop(guestIn("running", true)))
	assert.False(t, outlastsStop(guestIn("running", false)), "transient")
	assert.False(t, outlastsStop(guestIn("", true)), "shut off")
	assert.False(t, outlastsStop(guestIn(api.Unknown, true)))
	assert.False(t, Applies(t.Context(), guestIn("running", true)), "not a preview")
}
