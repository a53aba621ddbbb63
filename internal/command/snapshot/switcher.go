package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
)

// switcher is the common part of the commands that switch a guest to new overlays. Start makes the only attempt, and
// Finish settles it, so a host that returns after a long outage begins nothing.
type switcher struct{ base }

// switchPlan is the stored plan of such a command.
type switchPlan struct {
	api.SnapshotCreateArgs
	UUID string          `json:"uuid"`
	VG   string          `json:"vg"` // of the record
	Op   chain.Operation `json:"op,omitempty"`
	Note string          `json:"note,omitempty"` // for the result
}

func (k switcher) accept(s *subject, p switchPlan) (command.Plan, error) {
	p.Guest, p.UUID, p.VG = s.Guest, s.UUID, s.vg
	return command.Plan{Targets: s.targets(), Record: p, Once: true}, s.checkNoDeletion()
}

// attempt calls do with the record locked, unless the command has already taken effect.
func (k switcher) attempt(ctx context.Context, c command.Command, p switchPlan, do func(context.Context, *subject) error) error {
	s, err := k.open(ctx, c.Key, p.Guest)
	switch {
	case err != nil || slices.Contains(s.Commands, c.Key):
		return err
	case s.UUID != p.UUID:
		return deps.InUse("guest %s was replaced after the command was submitted; repeat the command", p.Guest)
	case s.Pending != nil:
		return s.checkNoDeletion()
	}
	return do(ctx, s)
}

func (switcher) Status(context.Context, command.Command, switchPlan) (command.Status, error) {
	return command.Status{Where: command.Gone}, nil
}

// Cancel implements deps.Command. The work is too short to be interrupted.
func (switcher) Cancel(context.Context, command.Command) error { return nil }

func (k switcher) Finish(ctx context.Context, c command.Command, p switchPlan, status command.Status) (command.Verdict, error) {
	s, note, err := k.settleOwn(ctx, c.Key, p)
	if deps.Retryable(ctx, err) || api.KindOf(err) == api.KindLocking { // as before the lockspace has started
		return command.Verdict{}, err
	}
	if err != nil {
		note = fmt.Sprintf("; %v; once that is resolved, run 'virtlvm snapshot repair %s'", err, p.Guest)
	}
	v := p.failure(cmp.Or(status.Began, errors.New("the command was interrupted")))
	if s != nil && s.Tree != nil && slices.Contains(s.Commands, c.Key) {
		v = p.success(s.Tree)
	}
	v.Reason += note
	return k.Conclude(ctx, c.Key, v)
}

// settleOwn settles what the command has left in the record, unless another command has done so.
func (k switcher) settleOwn(ctx context.Context, key string, p switchPlan) (s *subject, note string, err error) {
	own := func() bool { return s.Pending != nil && s.Pending.Command == key }
	untidy := func() bool { return s.Pending == nil && (len(s.Garbage) > 0 || len(s.Snapshots) == 0) }
	if len(k.Engine.HoldsBy(model.CommandOwner(key, p.UUID))) > 0 {
		s, err = k.identify(ctx, p.Guest)
	} else if s, err = k.load(ctx, p.Guest); err == nil && (!s.stored || !own() && !untidy()) {
		k.catchUp(ctx, s)
		return s, "", nil
	}
	if err == nil {
		err = k.lock(ctx, key, s)
	}
	switch {
	case record.Locked(err) && s != nil && !own(): // the guest runs elsewhere by now
		err = nil
	case err != nil:
	case own():
		note, err = k.settle(ctx, s)
	case untidy():
		note, err = k.tidyUp(ctx, s)
	}
	return s, note, err
}

func (p switchPlan) failure(why error) command.Verdict {
	if p.Op == chain.Revert {
		return deps.NotDone("cannot revert guest %s to snapshot %q: %v", p.Guest, p.Name, why)
	}
	return deps.NotDone("cannot create snapshot %q of guest %s: %v", p.Name, p.Guest, why)
}

func (p switchPlan) success(t *chain.Tree) command.Verdict {
	if p.Op == chain.Revert {
		return deps.Done("reverted guest %s to snapshot %q%s", p.Guest, p.Name, p.Note)
	}
	v := deps.Done("created snapshot %q of guest %s", p.Name, p.Guest)
	if s := t.Find(p.Name); s != nil && s.Quiesced {
		v.Reason += " with its file systems frozen"
	} else if s != nil && s.Running {
		v.Reason += "; no guest agent froze the file systems, so it is crash-consistent"
	}
	v.Reason += p.Note
	return v
}

func (k switcher) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	p := switchPlan{Op: chain.Create}
	if c.Kind == api.KindSnapshotRevert {
		p.Op = chain.Revert
	}
	if err := deps.DecodePlanOrArgs(c, &p, &p.SnapshotCreateArgs); err != nil {
		return command.Verdict{}, err
	}
	s, err := k.load(ctx, p.Guest)
	if deps.IsNotFound(err) {
		s, err = &subject{Tree: chain.New(p.Guest, p.UUID)}, nil
	}
	if err == nil && !s.stored && p.VG != "" { // the record may be in a VG that this host does not see
		if _, err = k.Engine.Lookup(ctx, record.VolumeName(p.VG, p.UUID)); deps.IsNotFound(err) {
			err = nil
		}
	}
	switch {
	case err != nil:
		return command.Verdict{}, err
	case slices.Contains(s.Commands, c.Key):
		return p.success(s.Tree), nil
	case cmp.Or(p.VG, s.vg) == "":
		return deps.NeverAcknowledged(c, "the snapshots of guest "+p.Guest), nil
	case !k.Engine.Off(ctx, c.Executor):
		return deps.NotYet("%s may still be running the command; see 'virtlvm snapshot list %s'", c.Executor, p.Guest), nil
	case s.Pending != nil && s.Pending.Command == c.Key:
		return deps.NotDone("%s failed during the command; the next start of the guest completes or undoes it, and so does 'virtlvm snapshot repair %s'", c.Executor, p.Guest), nil
	}
	return deps.NotDone("%s failed before the command finished; repeat it", c.Executor), nil
}

func (switcher) Result(_ context.Context, _ command.Command, p switchPlan) any {
	return api.GuestSnapshotResult{Guest: p.Guest, Name: p.Name}
}
