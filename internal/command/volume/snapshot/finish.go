package snapshot

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/livecopy"
	"virtlvm/internal/command/shared/newvolumes"
)

// finishIdle ends the copy of a volume that no guest writes.
func (k volumeSnapshot) finishIdle(ctx context.Context, r *snapshotRun) error {
	report, err := jobrun.Result(ctx, k.Jobs, r.Key)
	if err != nil {
		return err
	}
	if !report.OK() {
		return k.product(r).Discard(ctx, jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr))
	}
	return k.commit(ctx, r, consistency{how: "verified"}, api.Text{})
}

// finishRunning ends the backup of a running guest's disk.
func (k volumeSnapshot) finishRunning(ctx context.Context, r *snapshotRun) error {
	p := r.Plan
	report, err := jobrun.Result(ctx, k.Jobs, r.Key)
	if err != nil {
		return err
	}
	var stillFrozen api.Text
	if p.Agent {
		stillFrozen, err = livecopy.Thaw(ctx, k.Deps, r.Command, report, p.UUID, p.Guest)
		if err != nil {
			return err
		}
	}
	if !p.toFile() { // ends the guest's hold on the backup target
		if err := k.Engine.SyncHolds(ctx, p.UUID); err != nil {
			return err
		}
	}

	if !report.OK() {
		livecopy.Resume(ctx, k.Deps, p.UUID, p.Guest)
		return k.product(r).Discard(ctx, jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr), stillFrozen)
	}
	return k.commit(ctx, r, k.consistencyOf(r.Key, p), stillFrozen)
}

// commit ends a command whose job has succeeded. stillFrozen is the note of livecopy.Thaw.
func (k volumeSnapshot) commit(ctx context.Context, r *snapshotRun, copied consistency, stillFrozen api.Text) error {
	p := r.Plan
	product := k.product(r)
	product.Success += ", " + copied.how
	product.Notes = append(product.Notes, copied.caveat, command.NoteOf(p.Note), stillFrozen)
	if p.isElsewhere(r.Command) {
		product.Notes.Add("unless %s shares that directory, fetch the file with %s",
			r.Origin, api.Advise("scp -p %s:%s %s", r.Executor, p.To, p.To))
	}
	return product.Commit(ctx, k.Deps, r.Attempt)
}

// consistency describes how a copy was made.
type consistency struct {
	how    string
	caveat api.Text
}

// consistencyOf describes the snapshot of a running guest's disk.
func (k volumeSnapshot) consistencyOf(key string, p snapshotPlan) consistency {
	taken := fmt.Sprintf("taken while guest %s was running", p.Guest)
	if livecopy.WasFrozen(k.Jobs, key) {
		return consistency{how: taken + ", with its file systems frozen"}
	}

	cause := "the guest agent is unavailable"
	if p.NoFreeze {
		cause = "freezing is turned off"
	} else if p.Agent {
		cause = "the guest agent could not freeze the file systems"
	}
	return consistency{how: taken, caveat: api.Textf("%s, so the snapshot is crash-consistent", cause)}
}

func (k volumeSnapshot) product(r *snapshotRun) newvolumes.Product {
	p := r.Plan
	to := p.To
	if p.isElsewhere(r.Command) {
		to += " on " + r.Executor
	}
	out := newvolumes.Product{
		Outputs: []dest.Dest{k.output(p.work(r.Key), p)},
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

// judge reads the tags of a destination volume. A file cannot be checked from another host.
func (k volumeSnapshot) judge(ctx context.Context, r *snapshotRun) error {
	return k.product(r).Judge(ctx, k.Deps, r.Attempt)
}

func (k volumeSnapshot) result(_ context.Context, r *snapshotRun) any {
	p := r.Plan
	result := api.SnapshotResult{Volume: p.Volume, To: p.To, Guest: p.Guest, Frozen: livecopy.WasFrozen(k.Jobs, r.Key)}
	if p.isElsewhere(r.Command) {
		result.Host = r.Executor
	}
	return result
}
