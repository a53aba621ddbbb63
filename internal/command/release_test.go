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

// executorStub refuses each command, or completes it at once.
type executorStub struct {
	previous bool // it has release 0.5.0
	refusal  error
}

func (s executorStub) Call(_ context.Context, _, path string, _, out any) error {
	switch {
	case path == api.CallFeature.Path && s.previous:
		return answeredError{api.NewError(api.KindNotFound, "unknown route")}
	case path == api.CallFeature.Path:
		return json.Unmarshal([]byte("true"), out)
	case s.refusal != nil:
		return answeredError{s.refusal}
	}
	return json.Unmarshal([]byte(`{"final": true, "outcome": "done"}`), out)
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
		require.EqualError(t, err, "cannot run guest.later on kvm-b: its release, 0.5.0, lacks "+unknown+"; upgrade virtlvm there")
		assert.True(t, refused(err))

		err = api.CallCommand.Send(t.Context(), executorStub{refusal: refusal}.caller(), "kvm-b", request)
		assert.ErrorIs(t, err, refusal, "the request is wrong")
	}
}

func TestFormerMeaningOfThePreviousReleaseIsNamed(t *testing.T) {
	args := json.RawMessage(`{"guest": "vm1", "name": "vm2"}`)
	for _, c := range []struct {
		previous bool
		kind     string
		warnings int
	}{{true, api.KindGuestClone, 1}, {false, api.KindGuestClone, 0}, {true, api.KindGuestRename, 0}} {
		via := executorStub{previous: c.previous}.caller()
		report, err := api.CallCommandAsk.Do(t.Context(), via, "kvm-b", api.PeerCommand{Kind: c.kind, Args: args})
		require.NoError(t, err)
		require.Len(t, report.Warnings, c.warnings, c)

		plan, err := api.CallCommandPlan.Do(t.Context(), via, "kvm-b", api.PeerPlan{Kind: c.kind, Args: args})
		require.NoError(t, err)
		assert.Equal(t, report.Warnings, plan.Warnings)
	}
}

func TestMigrationFromThePreviousReleaseIsSaidToBeInClearText(t *testing.T) {
	for _, c := range []struct {
		kind, args string
		warns      bool
	}{
		{api.KindGuestMigrate, `{"guest": "vm1", "to": "kvm-a"}`, true},
		{api.KindGuestMigrate, `{"guest": "vm1", "to": "kvm-a", "offline": true}`, false},
		{api.KindGuestMove, `{"guest": "vm1", "to_host": "kvm-a", "to_vg": "vg_two"}`, true},
		{api.KindGuestMove, `{"guest": "vm1", "to_vg": "vg_two"}`, false},
		{api.KindVolumeMove, `{"volume": "vg_san/vm1", "to_host": "kvm-a"}`, false},
		{api.KindHostDrain, `{"host": "kvm-b"}`, true},
		{api.KindClusterBalance, `{}`, true},
	} {
		request := api.PeerCommand{Kind: c.kind, Args: json.RawMessage(c.args)}
		report, err := api.CallCommandAsk.Do(t.Context(), executorStub{previous: true}.caller(), "kvm-b", request)
		require.NoError(t, err)
		if !c.warns {
			assert.Empty(t, report.Warnings, c)
			continue
		}
		require.Len(t, report.Warnings, 1, c)
		assert.Contains(t, report.Warnings[0].Message, "kvm-b runs virtlvm 0.5.0, which migrates running guests in clear text")
	}
}
