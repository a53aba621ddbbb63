// Package migrate implements guest migrate, which moves a guest to another host that uses the same disks.
package migrate

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/prereq"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestMigrate, Access: deps.Members, Preempts: true, Kind: deps.Typed(Migration{d}),
			Recovery: deps.NoRecovery("both hosts use the same disks, and the handoff decides which of them may write"),
		},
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
	}
}
