package withvolumes

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// tagArriving + KEY marks an incomplete volume that is ready for that command's migration.
const tagArriving = "virtlvm.arriving="

// Interrupted returns the key of the migration that keeps guests from starting with a volume, or "".
func Interrupted(v model.Volume) string {
	if l, leaving := v.Leaving(); leaving {
		return l.Command
	}
	key, _ := v.HasTagOf(tagArriving)
	if !v.HasTag(model.TagIncomplete+key) || v.IncompleteByOther(key) {
		return ""
	}
	return key
}

// Recover ends the Interrupted migration of a disk in this host's definition of a guest, if that disk has the newest data.
func Recover(ctx context.Context, d deps.Deps, uuid string, disk model.Volume) error {
	r := recovery{Deps: d, uuid: uuid, work: activation.Work{Key: Interrupted(disk)}}
	err := r.run(ctx, disk)
	_, unreleased := deps.ReleaseHolds(context.WithoutCancel(ctx), d.Engine, r.work.Key)
	return errors.Join(err, unreleased)
}

// recovery decides a migration without its plan, which only the source has.
type recovery struct {
	deps.Deps
	uuid string
	work activation.Work
}

func (r recovery) run(ctx context.Context, disk model.Volume) error {
	sources, _, err := r.volumes(ctx)
	if err != nil {
		return err
	}
	// The locks prove that the source's QEMU is gone, and exclude the opposite decision on another host.
	if err := r.Engine.AcquireAll(ctx, r.work, sources); err != nil {
		return err
	}
	sources, copies, err := r.volumes(ctx)
	if err != nil {
		return err
	}
	if l, leaving := disk.Leaving(); leaving {
		return r.undo(ctx, l, sources)
	}
	if len(sources) == 0 {
		return deps.InUse("nothing on this host's storage shows that the source of %s is outdated; wait for the command or, if the guest "+
			"last ran on this copy, run 'lvchange --deltag %s%s %[1]s'", disk.Name(), model.TagIncomplete, r.work.Key)
	}
	return r.complete(ctx, sources, copies)
}

// volumes finds the migration's volumes by their tags.
func (r recovery) volumes(ctx context.Context) (sources, copies []model.Volume, _ error) {
	all, err := r.Engine.ManagedVolumes(ctx)
	for _, v := range all {
		l, _ := v.Leaving()
		switch {
		case l.Command == r.work.Key, v.HasTag(model.TagSuperseded) && v.HasTag(model.TagPivot+r.work.Key):
			sources = append(sources, v)
		case Interrupted(v) == r.work.Key:
			copies = append(copies, v)
		}
	}
	return sources, copies, err
}

// complete decides for the copies. libvirt puts them into a definition only once they are filled.
func (r recovery) complete(ctx context.Context, sources, copies []model.Volume) error {
	for _, v := range sources {
		l, leaving := v.Leaving()
		if !leaving {
			continue
		}
		if err := retireSource(ctx, r.Deps, l, r.uuid, v); err != nil {
			return err
		}
	}
	return r.Engine.RetagAll(ctx, r.work, copies, nil, []string{model.TagIncomplete + r.work.Key, tagArriving + r.work.Key})
}

// undo decides for the sources. The command removes the copies when its host returns.
func (r recovery) undo(ctx context.Context, l model.Leaving, sources []model.Volume) error {
	if slices.ContainsFunc(sources, func(v model.Volume) bool { return !v.HasTag(l.Tag()) }) {
		return deps.InUse("the guest has moved to %s; start it there", l.To)
	}
	copies, err := r.guestCopies(ctx, l)
	if err != nil {
		return err
	}
	// libvirt defines the guest with its new disks before it lets it run. It may have moved on since.
	for _, c := range copies {
		if c.Running() {
			return deps.InUse("the guest has a QEMU process on %s", c.Host)
		}
		if c.Defined && !writesAll(c, sources) {
			return deps.InUse("the guest has other disks on %s, which may be newer; start it there, or undefine it there to give them up", c.Host)
		}
	}
	return keepSources(ctx, r.Deps, l, sources)
}

// guestCopies asks every host but a failed source about the guest.
func (r recovery) guestCopies(ctx context.Context, l model.Leaving) ([]lookup.Copy, error) {
	q := lookup.Query{UUID: r.uuid}
	all, err := r.Lookup().Everywhere(ctx, q)
	if err != nil {
		return nil, err
	}
	delete(all.Silent, l.From)
	if err := all.Err(); err != nil {
		return nil, err
	}
	for _, host := range all.Down {
		if host != l.From {
			return nil, deps.InUse("%s is down, and the guest may have run there with newer disks", host)
		}
	}
	if slices.Contains(all.Answered, l.To) {
		return all.Copies, nil
	}
	there, err := r.Lookup().Ask(ctx, l.To, q) // it shares no storage with this host
	return append(all.Copies, there...), err
}

func writesAll(c lookup.Copy, volumes []model.Volume) bool {
	for _, v := range volumes {
		if !slices.ContainsFunc(c.Disks, func(d lookup.Disk) bool { return d.Top() == v.Name() }) {
			return false
		}
	}
	return true
}
