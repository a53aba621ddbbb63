package peer

import (
	"errors"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/relay"
)

// errNoDaemon is in the chain of a connection that has reached its host, but no working daemon.
var errNoDaemon = errors.New("no daemon answers")

// ContactOf tells how far a failed call has come: api.ContactNoDaemon, api.ContactNoRoute, or else api.ContactFailed.
func ContactOf(err error) string {
	if errors.Is(err, errNoDaemon) {
		return api.ContactNoDaemon
	}
	dial, isDial := errors.AsType[*relay.DialError](err)
	switch {
	case !isDial:
		return api.ContactFailed
	case dial.Failure == relay.RelayRefused && dial.Kind == api.KindUnreachable:
		return api.ContactNoDaemon
	case dial.Failure == relay.NoRoute:
		return api.ContactNoRoute
	case dial.Failure == relay.Silent && strings.Contains(dial.Stderr, "connect to host"): // a later timeout is that of a busy sshd
		return api.ContactNoRoute
	}
	return api.ContactFailed
}
