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

// executorStub answers api.CallFeature with one error, and every other call with another.
type executorStub struct {
	feature, other error
	received       []string
}

func (s *executorStub) Call(_ context.Context, _, path string, _, _ any) error {
	if path == api.CallFeature.Path {
		return s.feature
	}
	s.received = append(s.received, path)
	return s.other
}

func (s *executorStub) send(t *testing.T, call api.PeerCall[api.PeerCommand, api.PeerReport], kind, args string) error {
	t.Helper()
	m := New(Options{Host: "kvm-a", Peers: s, Now: time.Now})
	return call.Send(t.Context(), m.peers(), "kvm-b", api.PeerCommand{Kind: kind, Args: json.RawMessage(args)})
}

func missingRoute() error { return answeredError{api.NewError(api.KindNotFound, "unknown route")} }

func TestRefusalByThePreviousReleaseHasARemedy(t *testing.T) {
	for novelty, refusal := range map[string]error{
		`take the argument "later"`: api.NewError(api.KindBadRequest, `invalid arguments: json: unknown field "later"`),
		"run that type of command":  unknownKind("guest.later", "kvm-b"),
	} {
		previous := &executorStub{feature: missingRoute(), other: answeredError{refusal}}
		err := previous.send(t, api.CallCommand, "guest.later", `{}`)
		require.EqualError(t, err, "cannot run guest.later on kvm-b: its release, 0.5.0, cannot "+novelty+"; upgrade virtlvm there")
		assert.True(t, refused(err))

		current := &executorStub{other: answeredError{refusal}}
		assert.ErrorIs(t, current.send(t, api.CallCommand, "guest.later", `{}`), refusal, "the request is wrong")
	}
}
