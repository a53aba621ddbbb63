package command

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

type answeredError struct{ error }

func (answeredError) Answered()       {}
func (e answeredError) Unwrap() error { return e.error }

// executorStub refuses each command.
type executorStub struct {
	previous bool // it has release 0.6.0
	refusal  error
}

func (s executorStub) Call(_ context.Context, _, path string, in, out any) error {
	if path != api.CallFeature.Path {
		return answeredError{s.refusal}
	}
	*out.(*bool) = !s.previous || in != api.FeatureHostFailures
	return nil
}

func (s executorStub) caller() api.Caller {
	return New(Options{Host: "kvm-a", Peers: s, Now: time.Now}).peers()
}

func TestRefusalByThePreviousReleaseHasARemedy(t *testing.T) {
	request := api.PeerCommand{Kind: "guest.later", Args: json.RawMessage(`{}`)}
	for unknown, refusal := range map[string]error{
		`the argument "later"`: api.NewError(api.KindBadRequest, `invalid arguments: json: unknown field "later"`),
		"that type of command": unknownKind(request.Kind, "kvm-b"),
	} {
		err := api.CallCommand.Send(t.Context(), executorStub{previous: true, refusal: refusal}.caller(), "kvm-b", request)
		require.EqualError(t, err, "cannot run guest.later on kvm-b: its release, 0.6.0, lacks "+unknown+"; upgrade virtlvm there")
		assert.True(t, refused(err))

		err = api.CallCommand.Send(t.Context(), executorStub{refusal: refusal}.caller(), "kvm-b", request)
		assert.ErrorIs(t, err, refusal, "the request is wrong")
	}
}
