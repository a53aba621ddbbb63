package snapshot

import (
	"cmp"
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/inventory"
)

// switcher is the common part of the commands that switch a guest to new overlays. Start makes the only attempt, and
// Finish completes or undoes it, so a host that returns after a long outage begins nothing. The types creation and reversion describe
// the protocols.
type switcher struct{ base }

// switchPlan is the stored plan of such a command.
type switchPlan struct {
	api.SnapshotCreateArgs
	UUID string          `json:"uuid"`
	VG   string          `json:"vg"` // the VG of the record
	Op   chain.Operation `json:"op,omitempty"`
	Note string          `json:"note,omitempty"` // appended to the result; see storedNote
	// Subjects is set for a revert.
	Subjects *revertSubjects `json:"subjects,omitempty"`

	subject *subject // as planned; not stored
}

type switchRun = kind.Run[switchPlan]

// switchWork is that of a command that start attempts. It is too short to be cancelled.
func switchWork(start, finish func(context.Context, *switchRun) error) func(switchPlan) kind.Work[switchPlan] {
	return kind.Always(kind.Work[switchPlan]{Start: start, Finish: finish})
}

func switchResult(_ context.Context, r *switchRun) any {
	return api.GuestSnapshotResult{Guest: r.Plan.Guest, Name: r.Plan.Name}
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
		return nil, false, refuse.InUse("guest %s was replaced after the command was submitted; repeat the command", plan.Guest)
	}
	if err := guest.checkNoDeletion(); err != nil { // open has ended any other operation
		return nil, false, err
	}
	return guest, false, nil
}

func (k switcher) finish(ctx context.Context, r *switchRun) error {
	r.Committed() // the attempt is over, and a cancellation must not leave its intent in the record
	guest, notes, err := k.endOwn(ctx, r.Key, r.Plan)
	lockingUnavailable := api.KindOf(err) == api.KindLocking // for example, before the lockspace has started
	if r.Retries(ctx, err) || lockingUnavailable {
		return err
	}

	// The record alone decides the outcome. An error after the operation was stored is only a note.
	if err != nil {
		r.Note("%v; once that is resolved, run %s", err, api.Advise("virtlvm snapshot repair %s", r.Plan.Guest))
	} else {
		addNotes(r.Attempt, notes)
	}
	isRead := guest != nil && guest.Tree != nil
	if isRead && guest.hasCompleted(r.Key) {
		return r.Plan.success(guest.Tree)
	}
	return r.Plan.failure(cmp.Or(r.Status.StartErr, errors.New("the command was interrupted")))
}

// endOwn completes or undoes what the command has left in the record, unless another command has done so. It returns the guest
// even with an error, if that could be read.
func (k switcher) endOwn(ctx context.Context, key string, plan switchPlan) (guest *subject, notes []string, err error) {
	hasHolds := len(k.Engine.HoldsBy(model.CommandOwner(key, plan.UUID))) > 0
	read := k.load
	if hasHolds {
		read = k.identify
	}
	guest, err = read(ctx, plan.Guest)
	if err != nil {
		return guest, nil, err
	}
	if !hasHolds && !guest.hasWorkFor(key) {
		k.catchUp(ctx, guest)
		return guest, nil, nil
	}

	err = k.lock(ctx, key, guest)
	if record.Locked(err) && !guest.hasPending(key) { // the guest runs elsewhere by now
		return guest, nil, nil
	}
	if err != nil {
		return guest, nil, err
	}

	switch {
	case guest.hasPending(key):
		notes, err = k.completeOrUndo(ctx, guest)
	case guest.untidy():
		notes, err = k.tidyUp(ctx, guest)
	}
	return guest, notes, err
}

// hasWorkFor reports whether the command with a key must lock the record before it ends.
func (s *subject) hasWorkFor(key string) bool {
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

func (p switchPlan) failure(why error) error {
	if p.Op == chain.Revert {
		return kind.Failed("cannot revert guest %s to snapshot %q: %v", p.Guest, p.Name, why)
	}
	return kind.Failed("cannot create snapshot %q of guest %s: %v", p.Name, p.Guest, why)
}

func (p switchPlan) success(tree *chain.Tree) error {
	if p.Op == chain.Revert {
		return kind.WithNotes(kind.Done("reverted guest %s to snapshot %q", p.Guest, p.Name), command.NoteOf(p.Note))
	}

	created := kind.Done("created snapshot %q of guest %s", p.Name, p.Guest)
	snap := tree.Find(p.Name)
	switch {
	case snap == nil:
	case snap.Quiesced:
		created = kind.Done("created snapshot %q of guest %s with its file systems frozen", p.Name, p.Guest)
	case snap.Running:
		created = kind.WithNotes(created, api.Textf("no guest agent froze the file systems, so it is crash-consistent"))
	}
	return kind.WithNotes(created, command.NoteOf(p.Note))
}

func (k switcher) judge(ctx context.Context, r *switchRun) error {
	guest, err := k.loadEvidence(ctx, r.Plan)
	if err != nil {
		return err
	}

	switch {
	case guest.hasCompleted(r.Key):
		return r.Plan.success(guest.Tree)
	case r.Plan.VG == "" && guest.vg == "":
		return kind.NeverAcknowledged(r.Command, "the snapshots of guest "+r.Plan.Guest)
	case !r.Disowned && !k.Engine.Off(ctx, r.Executor):
		return kind.Undecided("%s may still be running the command; see %s",
			r.Executor, api.Advise("virtlvm snapshot list %s", r.Plan.Guest))
	case guest.hasPending(r.Key):
		return kind.Failed("%s failed during the command; the next start of the guest completes or undoes it, and so does %s",
			r.Executor, api.Advise("virtlvm snapshot repair %s", r.Plan.Guest))
	}
	return kind.Failed("%s failed before the command finished; repeat it", r.Executor)
}

// loadEvidence reads the guest of another host's command. Without a record, the tree is empty. It fails if the record may
// be in a VG that this host does not see.
func (k switcher) loadEvidence(ctx context.Context, plan switchPlan) (*subject, error) {
	guest, err := k.load(ctx, plan.Guest)
	if inventory.IsGone(err) {
		guest = &subject{Tree: chain.New(plan.Guest, plan.UUID)}
	} else if err != nil {
		return nil, err
	}

	if !guest.stored && plan.VG != "" {
		_, err := k.Engine.Lookup(ctx, record.VolumeName(plan.VG, plan.UUID))
		if err != nil && !inventory.IsGone(err) {
			return nil, err
		}
	}
	return guest, nil
}
