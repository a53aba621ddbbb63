package api

import (
	"cmp"
	"context"
	"errors"
)

// PeerCall declares a POST route of the peer socket, with its request Q and its answer A, for both of its sides.
type PeerCall[Q, A any] struct {
	Path    string
	Feature string // the one that came with the route; empty if OldestPeer has the route
	MaxBody int64  // size limit of a request in bytes; MaxPeerRequest by default

	fallback   *func(ctx context.Context, host string) (A, error)
	mayNotFind bool // the handler's errors of KindNotFound keep their kind
}

// Or returns the call with a function that supplies the answer of a host that lacks its Feature. Without one, a call of such a
// host fails with an error that names it.
func (c PeerCall[Q, A]) Or(fallback func(ctx context.Context, host string) (A, error)) PeerCall[Q, A] {
	c.fallback = &fallback
	return c
}

// Nothing is the argument of PeerCall.Or for a call to which the zero answer is true of a host that lacks the feature.
func Nothing[A any](context.Context, string) (nothing A, _ error) { return nothing, nil }

// Size limits of requests, in bytes.
const (
	MaxSmallRequest   = 64 << 10
	MaxCommandRequest = 1 << 20 // fits cloud-init data
	MaxPeerRequest    = 32 << 20
)

// None is an empty request or answer.
type None = struct{}

// Caller carries a request to the daemon of another host. A failed call is an *Error. Use it through a PeerCall.
type Caller interface {
	Call(ctx context.Context, host, path string, in, out any) error
}

// CallerFunc adapts a function to Caller.
type CallerFunc func(ctx context.Context, host, path string, in, out any) error

// Call implements Caller.
func (f CallerFunc) Call(ctx context.Context, host, path string, in, out any) error {
	return f(ctx, host, path, in, out)
}

// Do sends the request to a host.
func (c PeerCall[Q, A]) Do(ctx context.Context, via Caller, host string, q Q) (A, error) {
	var a A
	err := via.Call(ctx, host, c.Path, q, &a)
	lacksFeature := c.Feature != "" && KindOf(err) == KindNotFound && Answered(err)
	if !lacksFeature {
		return a, err
	}
	if c.fallback != nil {
		return (*c.fallback)(ctx, host)
	}
	return a, lacks(host, c.Feature)
}

// Send is Do for a caller that does not need the answer.
func (c PeerCall[Q, A]) Send(ctx context.Context, via Caller, host string, q Q) error {
	_, err := c.Do(ctx, via, host, q)
	return err
}

// PeerRoute is a PeerCall that is bound to its handler.
type PeerRoute struct {
	Path    string
	Feature string
	MaxBody int64
	// Handle answers the named peer. decode reads the request body into its argument.
	Handle func(ctx context.Context, peer string, decode func(any) error) (any, error)
}

// Handle binds the function that answers the named peer.
func (c PeerCall[Q, A]) Handle(answer func(ctx context.Context, peer string, q Q) (A, error)) PeerRoute {
	handle := func(ctx context.Context, peer string, decode func(any) error) (any, error) {
		var q Q
		if err := decode(&q); err != nil {
			return nil, err
		}
		a, err := answer(ctx, peer, q)
		if KindOf(err) == KindNotFound && !c.mayNotFind { // the caller would take that kind for a missing route
			err = NewError(KindInUse, err.Error())
		}
		return a, err
	}
	return PeerRoute{c.Path, c.Feature, cmp.Or(c.MaxBody, MaxPeerRequest), handle}
}

// Answered reports whether an error came from the other daemon, which proves that its host is up.
func Answered(err error) bool {
	var remote interface{ Answered() }
	return errors.As(err, &remote)
}
