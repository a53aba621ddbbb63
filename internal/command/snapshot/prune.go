package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clocks"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/sequence"
	"virtlvm/internal/disk/chain"
)

// pruning is snapshot.prune. It runs a snapshot.delete for each old snapshot of a guest, oldest first, and ends at the first
// that fails. Each of them has its own commit point and recovery.
type pruning struct{ sequence.Runner }

// prunePlan is the stored plan.
type prunePlan struct {
	api.SnapshotPruneArgs
	Deletions []api.SnapshotDeleteArgs `json:"deletions,omitempty"`

	subject *subject // as planned; not stored
}

type pruneRun = kind.Run[prunePlan]

func (k pruning) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.SnapshotPruneArgs, prunePlan]{
		Place:     k.place,
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Always(sequence.Work(k.Runner, k.finish)),
		Judge:     k.judge,
		Unplanned: func(args api.SnapshotPruneArgs) prunePlan { return prunePlan{SnapshotPruneArgs: args} },
	})
}

// load reads the guest from its record alone, and reports whether the clock shows any snapshot as old.
func (k pruning) load(ctx context.Context, args api.SnapshotPruneArgs) (guest *subject, hasOld bool, _ error) {
	age, err := api.AgeOf("age", args.OlderThan)
	if err != nil {
		return nil, false, err
	}
	guest, err = base{k.Deps}.loadFromAnyHost(ctx, args.Guest)
	if err != nil {
		return nil, false, err
	}
	return guest, slices.ContainsFunc(guest.Snapshots, func(snap chain.Snapshot) bool { return k.Now().Sub(snap.Created) > age }), nil
}

// place needs the guest's host only if there is something to delete, so that a selection of all guests fails for no other.
func (k pruning) place(ctx context.Context, args api.SnapshotPruneArgs) (string, error) {
	_, hasOld, err := k.load(ctx, args)
	if err != nil || !hasOld {
		return "", err
	}
	return k.Lookup().Place(ctx, args.Guest)
}

func (k pruning) plan(ctx context.Context, args api.SnapshotPruneArgs) (command.Plan, error) {
	guest, hasOld, err := k.load(ctx, args)
	if err != nil {
		return command.Plan{}, err
	}
	plan := prunePlan{SnapshotPruneArgs: args}
	if hasOld {
		plan.subject, err = base{k.Deps}.find(ctx, args.Guest) // the record may not have the guest's present disks
		if err != nil {
			return command.Plan{}, err
		}
		plan.Deletions, err = k.deletions(ctx, plan.subject, plan.age())
		if err != nil {
			return command.Plan{}, err
		}
	}
	if len(plan.Deletions) > 0 {
		if _, err := k.Commands().Preview(ctx, plan.step(0)); err != nil {
			return command.Plan{}, err
		}
	}

	// The guest itself is the target of the steps.
	targets := []command.Target{command.GuestTarget("old snapshots of "+guest.UUID, guest.Guest)}
	return command.Plan{Targets: targets, Record: plan, Backend: true, Once: true, Notes: plan.merges()}, nil
}

// merges names the layers that the deletions merge. It names no destination, because an earlier deletion can change that.
func (p prunePlan) merges() (notes []string) {
	for _, one := range p.Deletions {
		for _, step := range p.subject.Deletion(one.Name) {
			if step.Commits() {
				notes = append(notes, step.Top.Volume+" is merged into the layer below it")
			}
		}
	}
	return notes
}

// deletions selects the snapshots that are older than an age, and warns of those among them that stay.
func (k pruning) deletions(ctx context.Context, guest *subject, age time.Duration) ([]api.SnapshotDeleteArgs, error) {
	clock, err := k.Clock.Read(ctx)
	if err != nil {
		return nil, err
	}

	var all []api.SnapshotDeleteArgs
	for _, snap := range guest.Snapshots {
		if clock.Now.Sub(snap.Created) <= age {
			continue
		}
		if reason := guest.reasonToKeep(&snap, clock, age); reason != "" {
			api.Warn(ctx, api.WarnOther, "", "snapshot %q stays, because %s; to delete it anyway, run %s",
				snap.Name, reason, api.Advise("virtlvm snapshot delete %s %s", guest.Guest, snap.Name))
			continue
		}
		all = append(all, api.SnapshotDeleteArgs{Guest: guest.Guest, Name: snap.Name, Created: snap.Created})
	}
	return all, nil
}

// reasonToKeep returns why a snapshot stays although the clock shows it as older than an age, or "".
func (s *subject) reasonToKeep(snap *chain.Snapshot, clock clocks.Reading, age time.Duration) string {
	expires := s.expiries.Of(*snap)
	switch {
	case clock.Since(snap.Created) <= age:
		return "no second host confirms the time that has passed"
	case expires.After(clock.Now):
		return "it expires only at " + expires.Format(time.DateTime) + " UTC"
	case s.hasFormerDisk(snap):
		return "it contains a disk that has since been detached or replaced"
	}
	return ""
}

func (p prunePlan) age() time.Duration { return time.Duration(p.OlderThan) * time.Second }

func (p prunePlan) step(n int) api.CommandRequest {
	return command.NewRequest(api.KindSnapshotDelete, "", p.Deletions[n])
}

func (k pruning) explain(ctx context.Context, d *command.Description, plan prunePlan) error {
	if len(plan.Deletions) > 0 {
		base{k.Deps}.explainGarbage(ctx, d, plan.subject)
	}
	for _, one := range plan.Deletions {
		base{k.Deps}.explainDeletion(ctx, d, plan.subject, one.Name)
	}
	return nil
}

func (k pruning) finish(ctx context.Context, r *pruneRun) error {
	steps, last, err := k.Steps(ctx, r.Command)
	if err != nil {
		return err
	}
	hasFailed := len(steps) > 0 && last.Status != command.ChildDone
	if hasFailed || len(steps) == len(r.Plan.Deletions) {
		return conclude(r, steps, api.Text{})
	}
	if halted := k.Halted(r.Command); halted != "" {
		return conclude(r, steps, api.Text{Message: halted})
	}

	refusal := k.Submit(ctx, r.Command, steps, r.Plan.step(len(steps)))
	if ctx.Err() != nil { // the refusal proves nothing
		return ctx.Err()
	}
	if refusal != nil {
		return conclude(r, steps, api.Textf("%v", refusal))
	}
	return sequence.StepRuns()
}

// conclude reports all steps of a prune. obstacle is why no further one was submitted, if anything prevented that.
func conclude(r *pruneRun, steps []command.Child, obstacle api.Text) error {
	p := r.Plan
	result := api.SnapshotPruneResult{Guest: p.Guest, Deleted: []string{}}
	var lines []api.Text
	for i, step := range steps {
		lines = append(lines, step.Lines()...)
		if step.Status == command.ChildDone {
			result.Deleted = append(result.Deleted, p.Deletions[i].Name)
		}
	}
	if obstacle.Message != "" {
		lines = append(lines, obstacle)
	}
	if len(result.Deleted) < len(p.Deletions) {
		return kind.Failed("not all old snapshots of guest %s were deleted: %s", p.Guest, command.JoinTexts(lines, "; "))
	}

	r.SetResult(result)
	age := api.FormatPeriod(p.age())
	summary := fmt.Sprintf("deleted snapshots of guest %s that were older than %s: %d", p.Guest, age, len(result.Deleted))
	return kind.DoneWith(append([]api.Text{{Message: summary}}, lines...)...)
}

func (pruning) judge(_ context.Context, r *pruneRun) error {
	return kind.Failed("%s became unavailable, so some old snapshots of guest %s may remain; repeat the command",
		cmp.Or(r.Executor, "its host"), r.Plan.Guest)
}
