package activation

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestIsKeptByCommand(t *testing.T) {
	refusal := func(u api.Usage) error { return &api.Error{Kind: api.KindInUse, Usage: &u} }
	assert.True(t, isKeptByCommand(refusal(api.Usage{State: "is busy", ByCommand: true})))
	assert.True(t, isKeptByCommand(refusal(api.Usage{State: "is used by command kvm-a-7"})), "as release 0.6.0 says it")
	assert.False(t, isKeptByCommand(refusal(api.Usage{State: `is used by guest "is used by command 7"`})))
	assert.False(t, isKeptByCommand(errors.New("is used by command kvm-a-7")))
}
