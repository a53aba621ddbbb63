package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// creation is snapshot.create.
type creation struct {
	switcher
	// settled passes verdicts from Start to Finish by command key. Without one, Finish locks and reads the record again.
	settled *sync.Map
}

func (k creation) Place(ctx context.Context, a api.SnapshotCreateArgs) (string, error) {
	return k.place(ctx, a.Guest)
}

func (k creation) Plan(ctx context.Context, a api.SnapshotCreateArgs) (command.Plan, error) {
	now := k.Now().UTC().Format("20060102T150405Z")
	if err := chain.CheckText(cmp.Or(a.Name, now), a.Description); err != nil {
		return command.Plan{}, deps.BadRequest("%v", err)
	}
	// Reading the record without its lock takes two LVM reports, and Start repeats all checks under the lock.
	s, err := k.identify(ctx, a.Guest)
	if err != nil || !s.running || a.Name == "" {
		s, err = k.find(ctx, a.Guest)
	}
	if err != nil {
		return command.Plan{}, err
	}
	if a.Name == "" {
		a.Name = now
		for n := 2; s.Find(a.Name) != nil; n++ {
			a.Name = fmt.Sprint(now, "-", n)
		}
	}
	if s.Pending == nil { // otherwise Start checks the settled state
		if _, err := k.intend(ctx, s, a); err != nil {
			return command.Plan{}, err
		}
	}
	p := switchPlan{SnapshotCreateArgs: a, Op: chain.Create}
	api.WarnAll(ctx, api.WarnNotChecked, s.current.Caveats())
	if excluded := k.excluded(s); len(excluded) > 0 {
		p.Note = "; not included because of snapshot='no': " + strings.Join(excluded, ", ")
	}
	return k.accept(s, p)
}

// intend checks the guest, adds its disks to the tree and describes the operation.
func (k creation) intend(ctx context.Context, s *subject, a api.SnapshotCreateArgs) (p *chain.Pending, err error) {
	switch {
	case s.Find(a.Name) != nil:
		return nil, deps.InUse("guest %s already has a snapshot %q; choose another name", s.Guest, a.Name)
	case s.dom == nil:
		return nil, deps.BadRequest("guest %s is not defined on %s; define it with 'virtlvm snapshot repair %[1]s'", s.Guest, k.Host)
	case s.outdated != "":
		return nil, deps.InUse("the definition of guest %s on %s refers to %s, which is missing or outdated; run 'virtlvm snapshot repair %[1]s', or correct it with 'virsh edit'", s.Guest, k.Host, s.outdated)
	}
	if err := s.current.CheckCurrent(); err != nil {
		return nil, err
	}
	p = &chain.Pending{Op: chain.Create, Snapshot: a.Name}
	if s.running {
		g, err := k.Local().Running(s.Guest)
		if err != nil {
			return nil, err
		}
		p.Thaw = g.State == deps.StateRunning && domain.HasAgent(g.XML) && !deps.NoFreeze(ctx, k.Deps, s.UUID)
	}
	disks, definition, err := k.captureDisks(ctx, s)
	if err != nil {
		return nil, err
	}
	p.Retired = slices.Sorted(maps.Values(disks))
	p.New = &chain.Snapshot{
		Name: a.Name, Description: a.Description, Parent: s.Current, Created: k.Now().UTC(), Running: s.running,
		Disks: disks, Definition: string(definition),
	}
	return p, nil
}

func (k creation) Start(ctx context.Context, c command.Command, plan switchPlan) error {
	return k.attempt(ctx, c, plan, func(ctx context.Context, s *subject) error {
		if err := k.recordModifications(ctx, s); err != nil {
			return err
		}
		p, err := k.intend(ctx, s, plan.SnapshotCreateArgs)
		if err != nil {
			return err
		}
		p.New.Command = c.Key
		if p.New.State, err = k.Local().State(s.dom); err != nil {
			return err
		}
		if err := k.prepare(ctx, s, p, p.New.Disks); err != nil {
			return err
		}
		if !s.running {
			return k.switchStopped(ctx, s)
		}
		if err := k.switchLive(ctx, s); err != nil {
			return err
		}
		return k.settleLive(ctx, s, plan)
	})
}

// settleLive completes a switch while the record is open and the LVM reports are recent.
func (k creation) settleLive(ctx context.Context, s *subject, plan switchPlan) (err error) {
	if s.dom, s.running, err = k.Local().Find(s.Guest); err != nil || !s.running || !s.switched() {
		return err
	}
	note, err := k.settle(ctx, s)
	if err == nil {
		v := plan.success(s.Tree)
		v.Reason += note
		k.settled.Store(s.work.Key, v)
	}
	return err
}

func (k creation) Finish(ctx context.Context, c command.Command, p switchPlan, status command.Status) (command.Verdict, error) {
	if v, ok := k.settled.LoadAndDelete(c.Key); ok {
		return k.Conclude(ctx, c.Key, v.(command.Verdict))
	}
	return k.switcher.Finish(ctx, c, p, status)
}

// recordModifications replaces the tag of a layer that virsh has written with a mark on the existing snapshots,
// because the tag would also invalidate the new one.
func (k creation) recordModifications(ctx context.Context, s *subject) error {
	for _, l := range s.Layers {
		if l.Foreign {
			continue
		}
		v, found, err := k.volumeOf(ctx, l)
		if found && v.HasTag(model.TagModified) && len(s.Snapshots) > 0 {
			s.Written(l.Path)
			if err = k.save(ctx, s); err == nil {
				_, err = k.Engine.Acquire(ctx, s.work, l.Volume, model.RoleWritable)
			}
			if err == nil {
				err = k.Engine.Retag(ctx, s.work, v, nil, []string{model.TagModified})
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// switchLive runs no LVM command while the file systems are frozen.
func (k creation) switchLive(ctx context.Context, s *subject) (err error) {
	if err := k.ActivatePaused(ctx, s.UUID); err != nil {
		return err
	}
	p := s.Pending
	var targets []string
	for _, drive := range s.dom.Drives {
		targets = append(targets, drive.Target)
	}
	overlays := map[string]api.Image{}
	for target, l := range p.Overlays {
		overlays[target] = l.Image
	}
	if p.Thaw {
		if err = k.Virt.Freeze(ctx, s.UUID); err != nil {
			k.Log.Warn("taking a crash-consistent snapshot", "guest", s.Guest, "err", err)
		}
		p.New.Quiesced = err == nil
	}
	p.New.Created = k.Now().UTC()
	if p.New.State, err = k.Local().State(s.dom); err == nil {
		err = k.Virt.SwitchToOverlays(ctx, s.UUID, targets, overlays)
	}
	p.Thaw = p.Thaw && k.Virt.Thaw(context.WithoutCancel(ctx), s.UUID) != nil // settle tries again
	if err != nil {
		return err
	}
	return k.save(ctx, s)
}
