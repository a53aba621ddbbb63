package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
)

// switcher is the common part of the commands that switch a guest to new overlays. Start makes the only attempt, and
// Finish settles it, so a host that returns after a long outage begins nothing. The types creation and reversion describe
// the protocols.
type switcher struct{ base }

// switchPlan is the stored plan of such a command.
type switchPlan struct {
	api.SnapshotCreateArgs
	UUID string          `json:"uuid"`
	VG   string          `json:"vg"` // the VG of the record
	Op   chain.Operation `json:"op,omitempty"`
	Note string          `json:"note,omitempty"` // appended to the result
	// Subjects is set for a revert.
	Subjects *revertSubjects `json:"subjects,omitempty"`

	subject *subject // as planned; not stored
}

// accept completes a plan with the identity of the guest, unless that has an unfinished deletion.
func (k switcher) accept(guest *subject, plan switchPlan) (command.Plan, error) {
	if err := guest.checkNoDeletion(); err != nil {
		return command.Plan{}, err
	}

	plan.Guest = guest.Guest
	plan.UUID = guest.UUID
	plan.VG = guest.vg
	plan.subject = guest
	return command.Plan{Targets: guest.targets(), Record: plan, Once: true}, nil
}

// openPlanned returns the guest of a plan, with its record locked and no pending operation. If the command has already taken
// effect, it only sets done.
func (k switcher) openPlanned(ctx context.Context, key string, plan switchPlan) (guest *subject, done bool, err error) {
	guest, err = k.open(ctx, key, plan.Guest)
	if err != nil {
		return nil, false, err
	}
	if guest.hasCompleted(key) {
		return nil, true, nil
	}

	if guest.UUID != plan.UUID {
		return nil, false, deps.InUse("guest %s was replaced after the command was submitted; repeat the command", plan.Guest)
	}
	if err := guest.checkNoDeletion(); err != nil { // open has settled any other operation
		return nil, false, err
	}
	return guest, false, nil
}

func (switcher) Status(context.Context, command.Command, switchPlan) (command.Status, error) {
	return command.Status{Where: command.Gone}, nil
}

// Cancel implements deps.Command. The work is too short to be interrupted.
func (switcher) Cancel(context.Context, command.Command) error { return nil }

func (k switcher) Finish(ctx context.Context, cmd command.Command, plan switchPlan, status command.Status) (command.Verdict, error) {
	guest, note, err := k.settleOwn(ctx, cmd.Key, plan)
	lockingUnavailable := api.KindOf(err) == api.KindLocking // for example, before the lockspace has started
	if deps.Retryable(ctx, err) || lockingUnavailable {
		return command.Verdict{}, err
	}
	if err != nil {
		note = fmt.Sprintf("; %v; once that is resolved, run %s", err, api.Advise("virtlvm snapshot repair %s", plan.Guest))
	}

	// The record alone decides the verdict. An error after the operation was stored is only a note.
	verdict := plan.failure(cmp.Or(status.Began, errors.New("the command was interrupted")))
	if guest != nil && guest.Tree != nil && guest.hasCompleted(cmd.Key) {
		verdict = plan.success(guest.Tree)
	}
	verdict.Reason += note
	return k.Conclude(ctx, cmd.Key, verdict)
}

// settleOwn settles what the command has left in the record, unless another command has done so. It returns the guest even
// with an error, if that could be read.
func (k switcher) settleOwn(ctx context.Context, key string, plan switchPlan) (guest *subject, note string, err error) {
	hasHolds := len(k.Engine.HoldsBy(model.CommandOwner(key, plan.UUID))) > 0
	read := k.load
	if hasHolds {
		read = k.identify
	}
	guest, err = read(ctx, plan.Guest)
	if err != nil {
		return guest, "", err
	}
	if !hasHolds && !guest.needsSettling(key) {
		k.catchUp(ctx, guest)
		return guest, "", nil
	}

	err = k.lock(ctx, key, guest)
	if record.Locked(err) && !guest.hasPending(key) { // the guest runs elsewhere by now
		return guest, "", nil
	}
	if err != nil {
		return guest, "", err
	}

	switch {
	case guest.hasPending(key):
		note, err = k.settle(ctx, guest)
	case guest.untidy():
		note, err = k.tidyUp(ctx, guest)
	}
	return guest, note, err
}

// needsSettling reports whether the command with a key must lock the record before it ends.
func (s *subject) needsSettling(key string) bool {
	if !s.stored {
		return false
	}
	return s.hasPending(key) || s.untidy()
}

// untidy reports whether no operation is pending, but the record lists garbage or has no snapshot left.
func (s *subject) untidy() bool {
	if s.Pending != nil {
		return false
	}
	return len(s.Garbage) > 0 || len(s.Snapshots) == 0
}

func (p switchPlan) failure(why error) command.Verdict {
	if p.Op == chain.Revert {
		return deps.NotDone("cannot revert guest %s to snapshot %q: %v", p.Guest, p.Name, why)
	}
	return deps.NotDone("cannot create snapshot %q of guest %s: %v", p.Name, p.Guest, why)
}

func (p switchPlan) success(tree *chain.Tree) command.Verdict {
	if p.Op == chain.Revert {
		return deps.Done("reverted guest %s to snapshot %q%s", p.Guest, p.Name, p.Note)
	}

	verdict := deps.Done("created snapshot %q of guest %s", p.Name, p.Guest)
	verdict.Reason += consistencyNote(tree.Find(p.Name)) + p.Note
	return verdict
}

// consistencyNote says how consistent the snapshot of a running guest is. snap is nil if it has been deleted since.
func consistencyNote(snap *chain.Snapshot) string {
	switch {
	case snap == nil:
		return ""
	case snap.Quiesced:
		return " with its file systems frozen"
	case snap.Running:
		return "; no guest agent froze the file systems, so it is crash-consistent"
	}
	return ""
}

func (k switcher) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	plan := switchPlan{Op: chain.Create}
	if cmd.Kind == api.KindSnapshotRevert {
		plan.Op = chain.Revert
	}
	if err := deps.DecodePlanOrArgs(cmd, &plan, &plan.SnapshotCreateArgs); err != nil {
		return command.Verdict{}, err
	}

	guest, err := k.loadEvidence(ctx, plan)
	if err != nil {
		return command.Verdict{}, err
	}

	switch {
	case guest.hasCompleted(cmd.Key):
		return plan.success(guest.Tree), nil
	case plan.VG == "" && guest.vg == "":
		return deps.NeverAcknowledged(cmd, "the snapshots of guest "+plan.Guest), nil
	case !cmd.Disowned && !k.Engine.Off(ctx, cmd.Executor):
		return deps.NotYet("%s may still be running the command; see %s",
			cmd.Executor, api.Advise("virtlvm snapshot list %s", plan.Guest)), nil
	case guest.hasPending(cmd.Key):
		return deps.NotDone("%s failed during the command; the next start of the guest completes or undoes it, and so does %s",
			cmd.Executor, api.Advise("virtlvm snapshot repair %s", plan.Guest)), nil
	}
	return deps.NotDone("%s failed before the command finished; repeat it", cmd.Executor), nil
}

// loadEvidence reads the guest of another host's command. Without a record, the tree is empty. It fails if the record may
// be in a VG that this host does not see.
func (k switcher) loadEvidence(ctx context.Context, plan switchPlan) (*subject, error) {
	guest, err := k.load(ctx, plan.Guest)
	if deps.IsNotFound(err) {
		guest = &subject{Tree: chain.New(plan.Guest, plan.UUID)}
	} else if err != nil {
		return nil, err
	}

	if !guest.stored && plan.VG != "" {
		_, err := k.Engine.Lookup(ctx, record.VolumeName(plan.VG, plan.UUID))
		if err != nil && !deps.IsNotFound(err) {
			return nil, err
		}
	}
	return guest, nil
}

func (switcher) Result(_ context.Context, _ command.Command, plan switchPlan) any {
	return api.GuestSnapshotResult{Guest: plan.Guest, Name: plan.Name}
}
