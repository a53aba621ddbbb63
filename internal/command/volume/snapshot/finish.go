package snapshot

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/livecopy"
	"virtlvm/internal/command/shared/produce"
)

func (k volumeSnapshot) Finish(ctx context.Context, c command.Command, p snapshotPlan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	frozen := ""
	if p.Agent {
		if frozen, err = livecopy.Thaw(ctx, k.Deps, c, r, p.UUID, p.Guest); err != nil {
			return command.Verdict{}, err
		}
	}
	if p.running() && !p.toFile() { // ends the guest's hold on the backup target
		if err := k.Engine.Settle(ctx, p.UUID); err != nil {
			return command.Verdict{}, err
		}
	}
	product, failure := k.product(c, p), ""
	product.Success += ", " + k.how(c.Key, p) + p.Note + frozen + p.fetchNote(c)
	if !r.OK() {
		if p.running() {
			livecopy.Resume(ctx, k.Deps, p.UUID, p.Guest)
		}
		failure = deps.FailureReason(k.Jobs, c, r, s.Began) + frozen
	}
	return product.Conclude(ctx, k.Deps, c, failure)
}

// how describes the consistency of the snapshot.
func (k volumeSnapshot) how(key string, p snapshotPlan) string {
	if !p.running() {
		return "verified"
	}
	switch {
	case livecopy.WasFrozen(k.Jobs, key):
		return fmt.Sprintf("taken while guest %s was running, with its file systems frozen", p.Guest)
	case p.NoFreeze:
		return fmt.Sprintf("taken while guest %s was running; freezing is turned off, so the snapshot is crash-consistent", p.Guest)
	case p.Agent:
		return fmt.Sprintf("taken while guest %s was running; "+
			"the guest agent could not freeze the file systems, so the snapshot is crash-consistent", p.Guest)
	}
	return fmt.Sprintf("taken while guest %s was running; the guest agent is unavailable, so the snapshot is crash-consistent", p.Guest)
}

func (k volumeSnapshot) product(c command.Command, p snapshotPlan) produce.Product {
	to := p.To
	if p.isElsewhere(c) {
		to += " on " + c.Executor
	}
	out := produce.Product{
		Outputs: []dest.Dest{k.output(p.work(c.Key), p)},
		Action:  p.action(), Success: fmt.Sprintf("%s is a snapshot of %s", to, p.Volume),
	}
	if p.Export {
		out.Success = fmt.Sprintf("exported %s to %s", p.Volume, to)
	}
	return out
}

func (p snapshotPlan) action() string {
	if p.Export {
		return fmt.Sprintf("export %s to %s", p.Volume, p.To)
	}
	return fmt.Sprintf("create snapshot %s of %s", p.To, p.Volume)
}

// Investigate implements deps.Command. It reads the tags of a destination volume. A file cannot be checked from
// another host.
func (k volumeSnapshot) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p snapshotPlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.SnapshotArgs); err != nil {
		return command.Verdict{}, err
	}
	return k.product(c, p).Investigate(ctx, k.Deps, c)
}

func (k volumeSnapshot) Result(_ context.Context, c command.Command, p snapshotPlan) any {
	result := api.SnapshotResult{Volume: p.Volume, To: p.To, Guest: p.Guest, Frozen: livecopy.WasFrozen(k.Jobs, c.Key)}
	if p.isElsewhere(c) {
		result.Host = c.Executor
	}
	return result
}
