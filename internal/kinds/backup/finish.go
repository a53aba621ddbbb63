package backup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/guests"
	"virtlvm/internal/jobstep"
	"virtlvm/internal/kinds/kit"
)

// Finish implements kit.Command.
func (k volumeSnapshot) Finish(ctx context.Context, c command.Command, p snapshotPlan, s command.Status) (command.Verdict, error) {
	r, err := kit.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	frozen := ""
	if p.Agent && r.Step > 0 && !k.printed(c.Key, jobstep.ThawedWord) {
		since := r.Ended
		if since.IsZero() { // the end time was lost
			since = c.Deadline
		}
		if frozen, err = k.thaw(ctx, c.Key, p, since); err != nil {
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
		return k.failed(ctx, w, p, kit.FailureReason(k.Jobs, c, r, s.Began)+frozen)
	}
	lost, err := k.commit(ctx, w, p)
	if err != nil {
		return command.Verdict{}, err
	}
	if lost != "" {
		return k.failed(ctx, w, p, lost+frozen)
	}
	return k.Conclude(ctx, w.Key, kit.Done("%s, %s%s", p.success(), k.how(c.Key, p)+p.Note, frozen))
}

// thawTimeout is how long after the end of a job a thaw is retried.
const thawTimeout = 5 * time.Minute

// thaw thaws a guest that the job could not, because it was killed or libvirt was down. Thawing twice is harmless.
// After thawTimeout it returns a note for the result instead of an error.
func (k volumeSnapshot) thaw(ctx context.Context, key string, p snapshotPlan, ended time.Time) (note string, err error) {
	snap, err := k.Guests.Observe()
	if err == nil && snap.Liveness(p.UUID, p.Guest) == guests.Gone {
		return "", nil // and libvirt need not be asked
	}
	err = k.Virt.Thaw(ctx, p.UUID)
	// An agent that cannot freeze also rejects every thaw.
	mayPass := kit.OutcomeUnknown(ctx, err) || api.KindOf(err) == api.KindUnreachable || k.printed(key, jobstep.FrozenWord)
	if err != nil && mayPass && (ctx.Err() != nil || k.Now().Sub(ended) < thawTimeout) {
		return "", err
	}
	if err != nil {
		k.Log.Warn("cannot confirm that the guest's file systems are thawed", "guest", p.Guest, "err", err)
		note = fmt.Sprintf("; its file systems may still be frozen: run 'virsh domfsthaw %s' (%s)", p.Guest, kit.OneLine(err.Error()))
	}
	return note, nil
}

// printed reports whether the job has printed a word on a line of its own.
func (k volumeSnapshot) printed(key, word string) bool {
	out, _, err := k.Jobs.Output(key)
	return err == nil && strings.Contains("\n"+out, "\n"+word+"\n")
}

// how describes the consistency of the snapshot.
func (k volumeSnapshot) how(key string, p snapshotPlan) string {
	if !p.running() {
		return "verified"
	}
	switch {
	case k.printed(key, jobstep.FrozenWord):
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
	if _, err := kit.ReleaseHolds(ctx, k.Engine, w.Key); err != nil {
		return "", err
	}
	if err = k.Files.Commit(ctx, p.file(), w.Key); err != nil && !kit.OutcomeUnknown(ctx, err) {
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
	return k.Conclude(ctx, w.Key, kit.NotDone("%s: %s%s", p.failure(), reason, note))
}

// Investigate implements kit.Command. It reads the tags of a destination volume. A file cannot be checked from
// another host.
func (k volumeSnapshot) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p snapshotPlan
	if err := kit.DecodePlanOrArgs(c, &p, &p.SnapshotArgs); err != nil {
		return command.Verdict{}, err
	}
	if p.toFile() {
		return fileUnknown(c, "snapshot", p.To), nil
	}
	return k.InvestigateCopy(ctx, c, p.To, p.success(), p.failure())
}

func fileUnknown(c command.Command, what, path string) command.Verdict {
	return kit.NotYet("%s is unavailable; the %s is complete if %s exists there: check it, then run 'virtlvm command resolve'", c.Executor, what, path)
}

// Result implements kit.Command.
func (k volumeSnapshot) Result(_ context.Context, c command.Command, p snapshotPlan) any {
	return api.SnapshotResult{Volume: p.Volume, To: p.To, Guest: p.Guest, Frozen: k.printed(c.Key, jobstep.FrozenWord)}
}
