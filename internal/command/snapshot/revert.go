package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// reversion is snapshot.revert.
type reversion struct{ switcher }

func (k reversion) Place(ctx context.Context, a api.GuestSnapshotArgs) (string, error) {
	return k.place(ctx, a.Guest)
}

func (k reversion) Plan(ctx context.Context, a api.GuestSnapshotArgs) (command.Plan, error) {
	s, err := k.find(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if a.Name == "" && (s.Current == "" || s.Pending != nil) {
		return command.Plan{}, api.Errorf(api.KindNotFound, "guest %s has no current snapshot; specify one from 'virtlvm snapshot list %[1]s'", s.Guest)
	}
	p := switchPlan{Op: chain.Revert}
	if p.Name = cmp.Or(a.Name, s.Current); s.Pending == nil { // otherwise Start checks the settled state
		if _, err := k.check(ctx, s, p.Name); err != nil {
			return command.Plan{}, err
		}
	}
	if excluded := k.excluded(s); len(excluded) > 0 {
		p.Note = "; not reverted because of snapshot='no': " + strings.Join(excluded, ", ")
	}
	out, err := k.accept(s, p)
	out.Notes = []string{fmt.Sprintf("guest %s returns to snapshot %q, and loses the changes that are in no snapshot%s", s.Guest, p.Name, p.Note)}
	return out, err
}

// check returns a snapshot if the guest can be reverted to it.
func (k reversion) check(ctx context.Context, s *subject, name string) (*chain.Snapshot, error) {
	snap, err := s.snapshot(name)
	if err != nil {
		return nil, err
	}
	if s.running {
		return nil, deps.InUse("guest %s is running on %s; shut it down before you revert it", s.Guest, k.Host)
	}
	if err := s.checkDestroyable(); err != nil {
		return nil, err
	}
	if len(k.revertedDisks(s, snap)) == 0 && snap.Damage == "" {
		return nil, deps.BadRequest("all disks of snapshot %q of guest %s are now marked snapshot='no'; remove that attribute with 'virsh edit' to revert them", name, s.Guest)
	}
	damage, err := k.damage(ctx, s.Tree, snap)
	if damage != "" {
		err = deps.BadRequest("snapshot %q of guest %s is damaged: %s; revert to another snapshot, or restore a backup", name, s.Guest, damage)
	}
	return snap, err
}

// damage says why the layers of a snapshot cannot be trusted, or returns "".
func (k base) damage(ctx context.Context, t *chain.Tree, snap *chain.Snapshot) (string, error) {
	for _, top := range snap.Disks {
		for _, l := range t.Chain(top) {
			if l.Volume == "" {
				continue
			}
			switch v, found, err := k.volumeOf(ctx, l); {
			case err != nil:
				return "", err
			case !found:
				return l.Volume + " was removed, renamed or replaced", nil
			case t.Frozen(l.Path) && !v.Frozen(), v.HasTag(model.TagModified), v.HasTag(model.TagSuperseded):
				return l.Volume + " was modified outside virtlvm, for example by 'virsh blockcommit'", nil
			}
		}
	}
	return snap.Damage, nil
}

func (k reversion) Start(ctx context.Context, c command.Command, plan switchPlan) error {
	return k.attempt(ctx, c, plan, func(ctx context.Context, s *subject) error {
		snap, err := k.check(ctx, s, plan.Name)
		if err != nil {
			return err
		}
		p, err := k.intend(ctx, s, snap)
		if err != nil {
			return err
		}
		for _, target := range slices.Sorted(maps.Keys(p.Dropped)) {
			deps.RecordFormat(ctx, k.Deps, s.work, p.Dropped[target].Volume)
		}
		if err := k.prepare(ctx, s, p, p.New.Disks); err != nil {
			return err
		}
		return k.switchStopped(ctx, s)
	})
}

// intend describes the operation, including the definition, so that every host gets the same generation ID.
func (k reversion) intend(ctx context.Context, s *subject, snap *chain.Snapshot) (*chain.Pending, error) {
	disks := k.revertedDisks(s, snap)
	doc, err := k.definitionAt(ctx, s, snap, disks)
	if err != nil {
		return nil, err
	}
	next, err := domain.Parse(doc)
	if err != nil {
		return nil, err
	}
	p := &chain.Pending{Op: chain.Revert, Snapshot: snap.Name, New: &chain.Snapshot{Name: snap.Name, Disks: disks, Definition: string(doc), State: snap.State}}
	p.Dropped = k.dropped(ctx, s, next)
	for _, path := range s.Changes() {
		if slices.ContainsFunc(next.Disks, func(d domain.Disk) bool {
			return disks[d.Target] == "" && s.Active[d.Target] == path && d.Role == model.RoleWritable
		}) {
			continue // the disk stays as it is
		}
		if err := k.checkDiscardable(ctx, s, s.Layers[path]); err != nil {
			return nil, err
		}
		p.Retired = append(p.Retired, path)
	}
	return p, nil
}

// checkDiscardable refuses to discard a layer that anything but the guest depends on.
func (k reversion) checkDiscardable(ctx context.Context, s *subject, l chain.Layer) error {
	v, found, err := k.volumeOf(ctx, l)
	if !found {
		return err
	}
	if err := k.UnlessRetained(ctx, v, k.Engine.Free(ctx, activation.Work{Key: s.work.Key}, v, model.RoleWritable)); err != nil {
		return err
	}
	content := k.Engine.Describe(ctx, v, "")
	if i := slices.IndexFunc(content.Uses, func(u api.VolumeUse) bool { return u.UUID != s.UUID && u.Guest != s.Guest && u.Path != "" }); i >= 0 {
		return deps.InUse("a revert would discard %s, which guest %s on %s also uses; remove it from that guest first", l.Volume, content.Uses[i].Guest, content.Uses[i].Host)
	}
	if len(content.Overlays) > 0 || v.Frozen() {
		return deps.InUse("a revert would discard %s, which is the backing image of an overlay outside the snapshots; run the command on a host whose definition has that overlay", l.Volume)
	}
	return nil
}
