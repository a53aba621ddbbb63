// Package migrate implements the command guest.migrate, which moves a guest to another host that has access to the same
// disks. The type Migration describes the live migration of a running guest, and offline.go the cold migration of a stopped one.
//
// The command guest.move uses this package when it changes only a guest's host. Package withvolumes builds on it for a
// destination that lacks some of the disks.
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
			Name:     api.KindGuestMigrate,
			Access:   deps.Members,
			Preempts: true,
			Kind:     Migration{d}.declare(),
			Recovery: deps.NoRecovery("both hosts use the same disks, and the handoff decides which of them may write"),
		},
	}
}

// The calls that the source of a migration makes for a guest with NVRAM or TPM state.
var (
	// callState has the destination store the state.
	callState = api.PeerCall[stateRequest, stateAnswer]{Path: "/v1/peer/guest/state"}
	// callWithdraw has the destination undefine the guest after a failure.
	callWithdraw = api.PeerCall[stateRequest, api.None]{Path: "/v1/peer/guest/withdraw"}
)

// PeerRoutes returns the requests that the destination of a migration answers.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	state := &stateReceiver{Deps: d}
	return []api.PeerRoute{
		prereq.Call.Handle(Migration{d}.checkPrerequisites),
		prereq.CallNewer.Handle(Migration{d}.checkPrerequisites),
		callState.Handle(state.receive),
		callWithdraw.Handle(state.withdraw),
		callTransport.Handle(Migration{d}.answerTransport),
		callTimes.Handle(Migration{d}.answerTimes),
	}
}
