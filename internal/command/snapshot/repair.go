package snapshot

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
)

// repair is snapshot.repair. It brings the definitions of a guest in line with its layers.
//
// Steps:
//  1. Lock the record, and complete or undo an interrupted create or revert. Refuse a guest with an unfinished deletion.
//  2. Point the definitions on all hosts at the current layers. If this host has no definition, first give it that of the
//     current snapshot.
//  3. Dispose of the garbage, even if step 2 has failed, and store the tree.
//
// Commit point: none. The command stores no intent, and each step does only what is missing.
//
// After a crash: some definitions may still be outdated, and some garbage may remain. Finish repeats all steps when the daemon
// returns, and so does another repair on any host.
type repair struct{ switcher }

func (k repair) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.SnapshotRepairArgs, switchPlan]{
		Place: func(ctx context.Context, args api.SnapshotRepairArgs) (string, error) {
			return k.Lookup().Place(ctx, args.Guest)
		},
		Plan:    k.Plan,
		Explain: k.Explain,
		Action:  func(plan switchPlan) string { return "repair guest " + plan.Guest },
		Work:    kind.Stepwise(k.finish), // it can be repeated at any time
		Judge:   k.judge,
		Unplanned: func(args api.SnapshotRepairArgs) switchPlan {
			return switchPlan{SnapshotCreateArgs: api.SnapshotCreateArgs{Guest: args.Guest}}
		},
		Result: switchResult,
	})
}

func (k repair) Plan(ctx context.Context, args api.SnapshotRepairArgs) (command.Plan, error) {
	guest, err := k.find(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if guest.vg == "" {
		return command.Plan{}, refuse.BadRequest("guest %s has no snapshots, and no disk on an existing managed volume; "+
			"run the command on a host where it can start", guest.Guest)
	}
	accepted, err := k.accept(guest, switchPlan{})
	if err != nil || guest.Pending != nil { // step 1 changes what step 2 finds
		return accepted, err
	}

	refusal := k.checkPublishable(ctx, guest)
	if refusal == nil {
		return accepted, nil
	}
	refusal = api.Errorf(api.KindOf(refusal), "cannot repair guest %s: %v", guest.Guest, refusal)
	if !guest.stored || !guest.untidy() {
		return command.Plan{}, refusal
	}
	accepted.Note(api.Textf("the command only disposes of the unused layers, and then fails: %v", refusal))
	return accepted, nil
}

func (k repair) finish(ctx context.Context, r *switchRun) error {
	r.Committed() // each step only completes what is missing, which a cancellation must not leave half done
	notes, err := k.run(ctx, r.Key, r.Plan)
	if err != nil {
		return r.Fail(ctx, err)
	}
	addNotes(r.Attempt, notes)
	return kind.Done("the definitions of guest %s refer to its current layers", r.Plan.Guest)
}

// run performs the steps of a repair, and returns notes for the result.
func (k repair) run(ctx context.Context, key string, plan switchPlan) ([]string, error) {
	guest, done, err := k.openPlanned(ctx, key, plan)
	if err != nil || done {
		return nil, err
	}

	publishErr := k.publish(ctx, guest)
	if k.isGone(guest) { // its last restore cannot be undone, and must not keep the record alive
		delete(guest.record.Sections, model.SectionPrevious.Name)
	}
	notes, tidyErr := k.tidyUp(ctx, guest)
	if publishErr != nil {
		return nil, publishErr
	}
	return notes, tidyErr
}

// isGone reports whether nothing but its record is left of a guest, as after virsh undefine.
func (k repair) isGone(guest *subject) bool {
	mayBeDefined := guest.dom != nil || len(guest.current.Copies) > 0 || guest.current.Hosts.Err() != nil
	return !mayBeDefined && len(guest.Snapshots) == 0 && !k.Registry.Registered(guest.UUID)
}

// publish updates the definitions from the guest on this host if that is current, and otherwise from the record.
func (k repair) publish(ctx context.Context, guest *subject) error {
	if guest.hasCurrentDefinition() {
		return k.redefineAll(ctx, guest)
	}
	if guest.hasOnlyUnusedLayers() {
		return nil
	}
	if err := k.checkPublishable(ctx, guest); err != nil {
		return err
	}

	if guest.dom == nil {
		if err := k.define(ctx, guest); err != nil {
			return err
		}
	}
	return k.redefine(ctx, guest, guest.Tree)
}

func (s *subject) hasOnlyUnusedLayers() bool { return s.dom == nil && len(s.Snapshots) == 0 }

// checkPublishable refuses a guest whose definitions need its current layers, if neither this host nor the record has them.
func (k repair) checkPublishable(ctx context.Context, guest *subject) error {
	if guest.hasCurrentDefinition() || guest.hasOnlyUnusedLayers() {
		return nil
	}
	current, err := k.recordIsCurrent(ctx, guest)
	if err != nil || current {
		return err
	}
	return refuse.InUse("its current layers are not recorded, and no reachable host has a valid definition; "+
		"start the host on which it last ran, revert to a snapshot, or correct its disks with %s",
		api.Advise("virsh edit %s", guest.Guest))
}

// recordIsCurrent reports whether the tree has active layers, and the guest could start with all of them.
func (k repair) recordIsCurrent(ctx context.Context, guest *subject) (bool, error) {
	current := len(guest.Active) > 0
	for _, top := range guest.Active {
		volume, found, err := k.volumeOf(ctx, guest.Layers[top])
		if err != nil {
			return false, err
		}
		if !found || volume.Retired() {
			current = false
		}
	}
	return current, nil
}

// define gives this host the definition and state of the current snapshot, or else of the latest, with the active layers.
func (k repair) define(ctx context.Context, guest *subject) error {
	latest := &guest.Snapshots[len(guest.Snapshots)-1]
	snap := cmp.Or(guest.Find(guest.Current), latest)
	doc, err := k.definitionAt(ctx, guest, snap, guest.Active)
	if err != nil {
		return err
	}

	layers := definition.Layers{Disks: guest.Images(), Definition: string(doc), State: snap.State}
	return k.edit(ctx, guest, definition.Switch(layers).Tentative())
}
