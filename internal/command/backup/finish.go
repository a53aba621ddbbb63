package backup

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job/step"
	"virtlvm/internal/engine/activation"
)

// Finish implements deps.Command.
func (k volumeSnapshot) Finish(ctx context.Context, c command.Command, p snapshotPlan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	frozen := ""
	if p.Agent {
		if frozen, err = thaw(ctx, k.Deps, c, r, p.UUID, p.Guest); err != nil {
			return command.Verdict{}, err
		}
	}
	w := p.work(c.Key)
	if p.running() && !p.toFile() { // ends the guest's hold on the backup target
		if err := k.Engine.Settle(ctx, p.UUID); err != nil {
			return command.Verdict{}, err
		}
	}
	if !r.OK() {
		if p.running() {
			resume(ctx, k.Deps, p.UUID, p.Guest)
		}
		return k.failed(ctx, w, p, deps.FailureReason(k.Jobs, c, r, s.Began)+frozen)
	}
	lost, err := k.commit(ctx, w, p)
	if err != nil {
		return command.Verdict{}, err
	}
	if lost != "" {
		return k.failed(ctx, w, p, lost+frozen)
	}
	return k.Conclude(ctx, w.Key, deps.Done("%s, %s%s", p.success(), k.how(c.Key, p)+p.Note, frozen))
}

// how describes the consistency of the snapshot.
func (k volumeSnapshot) how(key string, p snapshotPlan) string {
	if !p.running() {
		return "verified"
	}
	switch {
	case printed(k.Jobs, key, step.FrozenWord):
		return fmt.Sprintf("taken while guest %s was running, with its file systems frozen", p.Guest)
	case p.Agent:
		return fmt.Sprintf("taken while guest %s was running; the guest agent could not freeze the file systems, so the snapshot is crash-consistent", p.Guest)
	}
	return fmt.Sprintf("taken while guest %s was running; the guest agent is unavailable, so the snapshot is crash-consistent", p.Guest)
}

func (p snapshotPlan) success() string {
	if p.Export {
		return fmt.Sprintf("exported %s to %s", p.Volume, p.To)
	}
	return fmt.Sprintf("%s is a snapshot of %s", p.To, p.Volume)
}

func (p snapshotPlan) failure() string {
	if p.Export {
		return fmt.Sprintf("cannot export %s to %s", p.Volume, p.To)
	}
	return fmt.Sprintf("cannot create snapshot %s of %s", p.To, p.Volume)
}

// commit makes the destination usable. lost is the reason if that is impossible.
func (k volumeSnapshot) commit(ctx context.Context, w activation.Work, p snapshotPlan) (lost string, err error) {
	if !p.toFile() {
		return k.CommitCopy(ctx, w, p.To, p.Tags)
	}
	// The source must not stay locked while a file server is down.
	if _, err := deps.ReleaseHolds(ctx, k.Engine, w.Key); err != nil {
		return "", err
	}
	if err = k.Files.Commit(ctx, p.file(), w.Key); err != nil && !deps.OutcomeUnknown(ctx, err) {
		return err.Error(), nil
	}
	return "", err
}

// failed removes what the command has created, and nothing else.
func (k volumeSnapshot) failed(ctx context.Context, w activation.Work, p snapshotPlan, reason string) (command.Verdict, error) {
	var note string
	var err error
	if p.toFile() {
		note = k.DiscardFile(ctx, p.file(), w.Key)
	} else if note, err = k.AbandonCopy(ctx, w, p.To); err != nil {
		return command.Verdict{}, err
	}
	return k.Conclude(ctx, w.Key, deps.NotDone("%s: %s%s", p.failure(), reason, note))
}

// Investigate implements deps.Command. It reads the tags of a destination volume. A file cannot be checked from
// another host.
func (k volumeSnapshot) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p snapshotPlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.SnapshotArgs); err != nil {
		return command.Verdict{}, err
	}
	if p.toFile() {
		return fileUnknown(c, "snapshot", p.To), nil
	}
	return k.InvestigateCopy(ctx, c, p.To, p.success(), p.failure())
}

func fileUnknown(c command.Command, what, path string) command.Verdict {
	return deps.NotYet("%s is unavailable; the %s is complete if %s exists there: check it, then run 'virtlvm command resolve'", c.Executor, what, path)
}

// Result implements deps.Command.
func (k volumeSnapshot) Result(_ context.Context, c command.Command, p snapshotPlan) any {
	return api.SnapshotResult{Volume: p.Volume, To: p.To, Guest: p.Guest, Frozen: printed(k.Jobs, c.Key, step.FrozenWord)}
}
