package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// Remote calls the daemons of other hosts and journals the calls.
type Remote struct {
	*env.Env
	Peers env.Peers
}

// Configured reports whether this host can call other hosts.
func (rm *Remote) Configured() bool { return rm.Peers != nil }

// Call asks another host something. Asked for a hook call or another host, it becomes a
// row of the journal, as all other looks made for that.
func (rm *Remote) Call(ctx context.Context, host, path string, in, out any) error {
	if !rm.Configured() {
		return ErrNoPeers
	}
	began := rm.Now()
	err := rm.Peers.Call(ctx, host, path, in, out)
	c := CauseOf(ctx)
	if !c.Record {
		return err
	}
	q := store.Query{
		Intent: store.Intent{
			Kind: "peer call", Argv: []string{host, strings.TrimPrefix(path, "/v1/peer/")}, HookCall: c.HookCall, Cause: c.Text, BootID: rm.BootID,
		},
		Result:  store.Result{State: model.StateCompleted, ExitCode: -1, Outcome: message.Clip(fmt.Sprintf("%+v", out))},
		Started: began, Duration: rm.Now().Sub(began),
	}
	if err != nil {
		q.State, q.Outcome, q.Error = model.StateFailed, "", message.OneLine(err.Error())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queries = append(c.queries, q)
	return err
}

// CallIdempotent is call for what may be asked twice: a daemon that ends in the midst of it is started again, and goes
// on from what it has journalled.
func (rm *Remote) CallIdempotent(ctx context.Context, host, path string, in, out any) error {
	err := rm.Call(ctx, host, path, in, out)
	if api.KindOf(err) == api.KindUnknown && !Answered(err) && ctx.Err() == nil {
		err = rm.Call(ctx, host, path, in, out)
	}
	return err
}

var ErrNoPeers = errors.New("no other host is set up to be asked; see 'virtlvm peer authorize'")

// Answered: that is what the daemon of the other host has said, which is therefore not off.
func Answered(err error) bool {
	var said interface{ Answered() }
	return errors.As(err, &said)
}

// PeerMessage is what went wrong with a question to another host without that host's name before
// its answer, for a message that names it anyway.
func PeerMessage(err error) string {
	var said *api.Error
	if errors.As(err, &said) {
		return said.Message
	}
	return err.Error()
}

// Unreachable: the other host may be down, or booting.
func Unreachable(err error) bool {
	kind := api.KindOf(err)
	return kind == api.KindUnreachable || kind == api.KindUnknown
}
