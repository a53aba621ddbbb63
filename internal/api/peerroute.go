package api

import "context"

// PeerRoute is a POST route of the peer socket together with its handler.
type PeerRoute struct {
	Path string
	// Handle answers the named peer. decode reads the request body into its argument.
	Handle func(ctx context.Context, peer string, decode func(any) error) (any, error)
}

// MaxPeerRequest is the size limit of a request to a PeerRoute, in bytes.
const MaxPeerRequest = 32 << 20

// NewPeerRoute binds a typed handler to a path.
func NewPeerRoute[Q, A any](path string, answer func(ctx context.Context, peer string, q Q) (A, error)) PeerRoute {
	return PeerRoute{path, func(ctx context.Context, peer string, decode func(any) error) (any, error) {
		var q Q
		if err := decode(&q); err != nil {
			return nil, err
		}
		a, err := answer(ctx, peer, q)
		if Outdated(err) { // every release takes that kind for a missing route
			err = NewError(KindInUse, err.Error())
		}
		return a, err
	}}
}
