// Package hosts asks several hosts the same question, side by side.
//
// The result has two parts: the answers, and the hosts that gave none. A host is in exactly one of them, so one that is silent
// or down never appears with an empty answer. The caller decides what its absence means.
package hosts

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
)

// maxParallel bounds the calls of one question, each of which may start an ssh process.
const maxParallel = 64

// Unknown stands for the hosts that could not be listed.
const Unknown = "an unidentified host"

// ErrDown is the error of a host whose leases have expired.
var ErrDown = errors.New("the host is down")

var errNoReply = errors.New("the call has ended without a reply")

// Group is the hosts that a question concerns.
type Group struct {
	// Self is the name of this host. It is asked only if it is among Names.
	Self string
	// Names are the hosts to ask. The results have their order.
	Names []string
	// Down are not asked, and count as missing.
	Down []string
	// Unlisted is why Names may be incomplete. Unknown then counts as silent.
	Unlisted error

	// Timeout limits the wait for each other host, from the start of its call. Zero leaves that to the context.
	Timeout time.Duration
	// Parallel limits the calls in progress. Zero means 64.
	Parallel int
}

// Within returns the group with a Timeout of at most limit.
func (g Group) Within(limit time.Duration) Group {
	g.Timeout = min(cmp.Or(g.Timeout, limit), limit)
	return g
}

// Lister knows the hosts from the lockspaces of some VGs, or of all. With an error, live may be incomplete.
type Lister interface {
	Membership(ctx context.Context, vgs ...string) (live, down []string, err error)
}

// Others returns all hosts but this one, sorted by name.
func Others(ctx context.Context, cluster Lister, self string, vgs ...string) Group {
	live, down, err := cluster.Membership(ctx, vgs...)
	others := slices.DeleteFunc(slices.Sorted(slices.Values(live)), func(host string) bool { return host == self })
	return Group{Self: self, Names: others, Down: down, Unlisted: err}
}

// All returns this host, followed by Others.
func All(ctx context.Context, cluster Lister, self string, vgs ...string) Group {
	group := Others(ctx, cluster, self, vgs...)
	group.Names = slices.Insert(group.Names, 0, self)
	return group
}

// Handler answers a request on this host. It is the function that api.PeerCall.Handle takes.
type Handler[Q, A any] func(ctx context.Context, caller string, q Q) (A, error)

// Ask sends a request to the other hosts of a group, and passes it to local for this one. local may be nil if the group
// excludes this host.
func Ask[Q, A any](
	ctx context.Context, group Group, via api.Caller, call api.PeerCall[Q, A], local Handler[Q, A], q Q,
) (Answers[A], Missing) {
	return Each(ctx, group, func(ctx context.Context, host string) (A, error) {
		if host == group.Self {
			return local(ctx, host, q)
		}
		return call.Do(ctx, via, host, q)
	})
}

// Tell is Each for a request without an answer.
func Tell(ctx context.Context, group Group, tell func(ctx context.Context, host string) error) Missing {
	_, missing := Each(ctx, group, func(ctx context.Context, host string) (api.None, error) { return api.None{}, tell(ctx, host) })
	return missing
}

// Each is Ask for a question that is more than one call. It waits for all hosts, and drops a value that comes with an error.
func Each[A any](ctx context.Context, group Group, ask func(ctx context.Context, host string) (A, error)) (Answers[A], Missing) {
	values := make([]A, len(group.Names))
	errs := slices.Repeat([]error{errNoReply}, len(group.Names))
	var calls errgroup.Group
	calls.SetLimit(cmp.Or(group.Parallel, maxParallel))
	for i, host := range group.Names {
		calls.Go(func() error {
			ctx := ctx
			if group.Timeout > 0 && host != group.Self {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, group.Timeout)
				defer cancel()
			}
			values[i], errs[i] = ask(ctx, host)
			return nil
		})
	}
	_ = calls.Wait() //nolint:errcheck // each host has its own error

	var answers Answers[A]
	var missing Missing
	if group.Unlisted != nil {
		missing = append(missing, Failure{Unknown, Silent, group.Unlisted})
	}
	for i, host := range group.Names {
		if errs[i] != nil {
			missing = append(missing, Failure{host, Silent, errs[i]})
			continue
		}
		answers = append(answers, Answer[A]{host, values[i]})
	}
	for _, host := range group.Down {
		if !slices.Contains(group.Names, host) {
			missing = append(missing, Failure{host, Down, ErrDown})
		}
	}
	return answers, missing
}
