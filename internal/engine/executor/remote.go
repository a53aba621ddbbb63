package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/journal"
)

// Remote calls the daemons of other hosts and journals the calls.
type Remote struct {
	*env.Env
	Peers api.Caller
}

// Configured reports whether this host can call other hosts.
func (rm *Remote) Configured() bool { return rm.Peers != nil }

// Call sends a request to another host, and records it with the current Cause.
func (rm *Remote) Call(ctx context.Context, host, path string, in, out any) error {
	if !rm.Configured() {
		return ErrNoPeers
	}
	defer api.WaitingFor(ctx, host+" to respond")()
	began := rm.Now()
	err := rm.Peers.Call(ctx, host, path, in, out)
	c := CauseOf(ctx)
	if !c.Record {
		return err
	}
	q := journal.Query{
		Intent: journal.Intent{
			Kind: "peer call", Argv: []string{host, strings.TrimPrefix(path, "/v1/peer/")}, HookCall: c.HookCall, Cause: c.Text, BootID: rm.BootID,
		},
		Result:  journal.Result{State: model.StateCompleted, ExitCode: -1, Outcome: message.Clip(fmt.Sprintf("%+v", out))},
		Started: began, Duration: rm.Now().Sub(began),
	}
	if err != nil {
		q.State, q.Outcome, q.Error = model.StateFailed, "", api.OneLine(err.Error())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queries = append(c.queries, q)
	return err
}

// Idempotent returns a caller that retries once if the outcome is unknown, for example because the other daemon restarted.
func (rm *Remote) Idempotent() api.Caller {
	return api.CallerFunc(func(ctx context.Context, host, path string, in, out any) error {
		err := rm.Call(ctx, host, path, in, out)
		if api.KindOf(err) == api.KindUnknown && !api.Answered(err) && ctx.Err() == nil {
			err = rm.Call(ctx, host, path, in, out)
		}
		return err
	})
}

// Branching returns a caller for calls to several hosts at once. It labels each with the host; see env.Env.Branch.
func (rm *Remote) Branching(label string) api.Caller {
	return api.CallerFunc(func(ctx context.Context, host, path string, in, out any) error {
		return rm.Call(rm.Branch(ctx, label+" "+host), host, path, in, out)
	})
}

// ErrNoPeers is returned for a call on a host without peers.
var ErrNoPeers = errors.New("no peers are configured; see 'virtlvm peer authorize'")

// PeerMessage returns the text of a failed call without the host name prefix.
func PeerMessage(err error) string {
	if remote, ok := errors.AsType[*api.Error](err); ok {
		return remote.Message
	}
	return err.Error()
}

// Unreachable reports whether the other host may be down or booting.
func Unreachable(err error) bool {
	kind := api.KindOf(err)
	return kind == api.KindUnreachable || kind == api.KindUnknown
}
