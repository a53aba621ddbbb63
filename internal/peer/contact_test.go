package peer

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/relay"
)

func TestContactOf(t *testing.T) {
	w := where{name: "kvm-b"}
	refusal := func(kind api.Kind) error {
		return w.noVersion(t.Context(), &RemoteError{Err: api.NewError(kind, "no")})
	}
	for want, failures := range map[string][]error{
		api.ContactNoDaemon: {
			w.explainDial(&relay.DialError{Failure: relay.RelayRefused, Kind: api.KindUnreachable}),
			w.noVersion(t.Context(), io.EOF), refusal(api.KindUnreachable),
		},
		api.ContactNoRoute: {
			w.explainDial(&relay.DialError{Failure: relay.NoRoute}),
			w.explainDial(&relay.DialError{Failure: relay.Silent, Stderr: "ssh: connect to host kvm-b port 22: Connection timed out"}),
		},
		api.ContactFailed: {
			w.explainDial(&relay.DialError{Failure: relay.Silent, Stderr: "Connection timed out during banner exchange"}),
			w.explainDial(&relay.DialError{Failure: relay.RelayRefused, Kind: api.KindForbidden}),
			w.explainDial(&relay.DialError{Failure: relay.PermissionDenied}), refusal(api.KindForbidden), context.DeadlineExceeded,
		},
	} {
		for _, err := range failures {
			assert.Equal(t, want, ContactOf(err), err)
		}
	}
}
