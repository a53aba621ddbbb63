package snapshot

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/definition"
	"virtlvm/internal/command/shared/deps"
)

// repair is snapshot.repair.
type repair struct{ switcher }

func (k repair) Place(ctx context.Context, a api.SnapshotRepairArgs) (string, error) {
	return k.place(ctx, a.Guest)
}

func (k repair) Plan(ctx context.Context, a api.SnapshotRepairArgs) (command.Plan, error) {
	s, err := k.find(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if s.vg == "" {
		return command.Plan{}, deps.BadRequest("guest %s has no snapshots, and no disk on an existing managed volume; run the command on a host where it can start", s.Guest)
	}
	return k.accept(s, switchPlan{})
}

// Start implements deps.Command. Finish does the work, which can be repeated at any time.
func (repair) Start(context.Context, command.Command, switchPlan) error { return nil }

func (k repair) Finish(ctx context.Context, c command.Command, p switchPlan, _ command.Status) (command.Verdict, error) {
	v := deps.Done("the definitions of guest %s refer to its current layers", p.Guest)
	err := k.attempt(ctx, c, p, func(ctx context.Context, s *subject) error {
		failed := k.publish(ctx, s)
		note, err := k.tidyUp(ctx, s)
		v.Reason += note
		return cmp.Or(failed, err)
	})
	if deps.Retryable(ctx, err) {
		return command.Verdict{}, err
	}
	if err != nil {
		v = deps.NotDone("cannot repair guest %s: %v", p.Guest, err)
	}
	return k.Conclude(ctx, c.Key, v)
}

// publish updates the definitions from the guest on this host if that is current, and otherwise from the record.
func (k repair) publish(ctx context.Context, s *subject) error {
	if s.dom != nil && s.outdated == "" {
		return k.redefineAll(ctx, s)
	}
	if s.dom == nil && len(s.Snapshots) == 0 { // only unused layers are left
		return nil
	}
	current := len(s.Active) > 0
	for _, top := range s.Active {
		v, found, err := k.volumeOf(ctx, s.Layers[top])
		if err != nil {
			return err
		}
		current = current && found && !v.Retired()
	}
	if !current {
		return deps.InUse("its current layers are not recorded, and no reachable host has a valid definition; start the host on which it last ran, revert to a snapshot, or correct its disks with 'virsh edit'")
	}
	if s.dom == nil {
		if err := k.define(ctx, s); err != nil {
			return err
		}
	}
	return k.redefine(ctx, s, s.Tree)
}

// define gives this host the definition and state of the current snapshot, with the active layers.
func (k repair) define(ctx context.Context, s *subject) error {
	snap := cmp.Or(s.Find(s.Current), &s.Snapshots[len(s.Snapshots)-1])
	doc, err := k.definitionAt(ctx, s, snap, s.Active)
	if err != nil {
		return err
	}
	return k.Updater().Here(ctx, definition.Change{Guest: s.Guest, UUID: s.UUID, Disks: s.Images(), Definition: string(doc), State: snap.State})
}
