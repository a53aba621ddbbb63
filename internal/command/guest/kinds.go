// Package guest implements the commands that attach and detach disks and migrate guests.
package guest

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/libvirt/prereq"
)

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindGuestMigrate: deps.Typed(Migration{d}),
		api.KindGuestAttach:  deps.Typed(guestAttach{d}),
		api.KindGuestDetach:  deps.Typed(guestDetach{d}),
	}
}

// The calls of the source of a migration: store its NVRAM and TPM state; undefine it after a failure.
var (
	callState    = api.PeerCall[stateRequest, stateAnswer]{Path: "/v1/peer/guest/state", Feature: api.FeatureThin}
	callWithdraw = api.PeerCall[stateRequest, api.None]{Path: "/v1/peer/guest/withdraw", Feature: api.FeatureThin}
)

// PeerRoutes returns the requests that the destination of a migration answers.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	state := &stateReceiver{Deps: d}
	return []api.PeerRoute{
		prereq.Call.Handle(Migration{d}.checkPrerequisites),
		callState.Handle(state.receive),
		callWithdraw.Handle(state.withdraw),
		callTransport.Handle(Migration{d}.answerTransport),
		callTimes.Handle(Migration{d}.answerTimes),
		addressRoute(d),
	}
}
