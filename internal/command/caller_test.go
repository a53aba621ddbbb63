package command

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestByRoot(t *testing.T) {
	assert.False(t, ByRoot(t.Context()))
	for cause, want := range map[string]bool{
		"operator uid 0": true, "operator uid 0 on kvm-b": true,
		"": false, "operator": false, "operator on kvm-b": false, "operator uid 987654 on kvm-b": false, "host kvm-b": false,
	} {
		assert.Equal(t, want, ByRoot(WithCause(t.Context(), cause)), cause)
	}
}
