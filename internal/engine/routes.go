package engine

import "virtlvm/internal/api"

// PeerRoutes returns the routes that the engines of other hosts call.
func (e *Engine) PeerRoutes() []api.PeerRoute {
	routes := []api.PeerRoute{
		api.CallLend.Handle(e.Source.Share),
		api.CallGrant.Handle(e.Source.GrantGood),
		api.CallExtend.Handle(e.Extender.ExtendIncoming),
		api.CallHandoff.Handle(e.History.HandoffSides),
		api.CallGuest.Handle(e.Responder.GuestState),
		api.CallWriters.Handle(e.Responder.Writers),
		api.CallNotice.Handle(e.Responder.Notice),
		api.CallNamed.Handle(e.Inspector.Named),
		api.CallLocks.Handle(e.Reporter.PeerLocks),
		api.CallRelease.Handle(e.Transfers.Release),
		api.CallRetain.Handle(e.Transfers.Retain),
		api.CallClaims.Handle(e.ClaimBackend.Claims),
		e.Locks.DLM.PeerRoute(),
		e.Contention.PeerRoute(),
	}
	return append(routes, e.Source.AnnouncementRoutes()...)
}
