package server

import (
	"context"
	"net/http"
	"time"

	"virtlvm/internal/api"
)

// Handoff is the engine's interface for peers; peer is the calling host.
type Handoff interface {
	Share(ctx context.Context, peer string, req api.LendRequest) (api.LendAnswer, error)
	GrantGood(ctx context.Context, peer string, q api.GrantQuery) (api.GrantAnswer, error)
	Writers(ctx context.Context, peer string, q api.WritersQuery) (api.WritersAnswer, error)
	Named(ctx context.Context, peer string, q api.WritersQuery) (api.WritersAnswer, error)
	GuestState(ctx context.Context, peer string, q api.GuestQuery) (api.GuestAnswer, error)
	HandoffSides(ctx context.Context, peer string, q api.HandoffQuery) (api.HandoffAnswer, error)
	Notice(peer string, n api.PeerNotice)
	PeerLocks(ctx context.Context, peer string, q api.LocksQuery) (api.LocksAnswer, error)
	Release(ctx context.Context, peer string, req api.ReleaseRequest) (api.ReleaseAnswer, error)
	Retain(ctx context.Context, peer string, req api.RetainRequest) (struct{}, error)
	Claims(ctx context.Context, peer string, q api.ClaimsQuery) (api.ClaimsAnswer, error)
	Heard(ctx context.Context, peer string) error // records contact with a peer; an error refuses the request
}

// handoffRoutes are the engine's peer routes.
func (s *Server) handoffRoutes() []route {
	h := s.Handoff
	if h == nil {
		return nil
	}
	return []route{
		{"POST " + api.RoutePeerLend, AccessPeer, peerHandler(h.Share)},
		{"POST " + api.RoutePeerGrant, AccessPeer, peerHandler(h.GrantGood)},
		{"POST " + api.RoutePeerWriters, AccessPeer, peerHandler(h.Writers)},
		{"POST " + api.RoutePeerNamed, AccessPeer, peerHandler(h.Named)},
		{"POST " + api.RoutePeerGuest, AccessPeer, peerHandler(h.GuestState)},
		{"POST " + api.RoutePeerHandoff, AccessPeer, peerHandler(h.HandoffSides)},
		{"POST " + api.RoutePeerNotice, AccessPeer, peerHandler(func(_ context.Context, peer string, n api.PeerNotice) (struct{}, error) {
			h.Notice(peer, n)
			return struct{}{}, nil
		})},
		{"POST " + api.RoutePeerHello, AccessPeer, peerHandler(func(context.Context, string, struct{}) (api.Hello, error) {
			return api.Hello{Version: s.Version, Now: time.Now(), BootID: s.BootID, Drained: s.drained()}, nil
		})},
		{"POST " + api.RoutePeerLocks, AccessPeer, peerHandler(h.PeerLocks)},
		{"POST " + api.RoutePeerRelease, AccessPeer, peerHandler(h.Release)},
		{"POST " + api.RoutePeerRetain, AccessPeer, peerHandler(h.Retain)},
		{routeClaims, AccessPeer, peerHandler(h.Claims)},
	}
}

// routeClaims records contact in its own handler, together with the caller's boot ID.
const routeClaims = "POST " + api.RoutePeerClaims

// heard wraps a handler so that every request from a peer is first reported to the engine.
func (s *Server) heard(r route) func(*http.Request) (any, error) {
	if s.Handoff == nil || r.pattern == routeClaims {
		return r.handle
	}
	return func(req *http.Request) (any, error) {
		if peer := callerOf(req.Context()).peerName(); peer != "" {
			if err := s.Handoff.Heard(req.Context(), peer); err != nil {
				return nil, err
			}
		}
		return r.handle(req)
	}
}

// peerHandler adapts a typed peer operation to a handler.
func peerHandler[Q, A any](answer func(context.Context, string, Q) (A, error)) func(*http.Request) (any, error) {
	return limitedPeerHandler(maxSmallBody, answer)
}

func limitedPeerHandler[Q, A any](limit int64, answer func(context.Context, string, Q) (A, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var q Q
		if err := decode(r, limit, &q); err != nil {
			return nil, err
		}
		return answer(r.Context(), callerOf(r.Context()).peerName(), q)
	}
}

// HandlePeers adds routes that only other hosts may call. Call it before serving.
func (s *Server) HandlePeers(routes ...api.PeerRoute) {
	for _, p := range routes {
		r := route{"POST " + p.Path, AccessPeer, func(r *http.Request) (any, error) {
			return p.Handle(r.Context(), callerOf(r.Context()).peerName(), func(q any) error { return decode(r, api.MaxPeerRequest, q) })
		}}
		s.mux.HandleFunc(r.pattern, s.guard(r.access, s.heard(r)))
	}
}
