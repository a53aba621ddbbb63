package withvolumes

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
)

// A recovery decides a migration that its source host cannot finish. It runs on the host that is about to start the guest,
// and has no plan, which only the source has. It relies on the tags of the volumes (sources.go) and on the definitions.
//
// Steps:
//
//  1. Find the sources by their tags, lock them exclusively, and read the tags again.
//  2. If this host's definition has a leaving source, decide for the sources: check that none is retired and that no
//     host may have run the guest with other disks, and then remove the tags that keep it from starting.
//  3. If it has a copy instead, decide for the copies: retire the sources, and then mark the copies as complete. This is
//     refused if no source is visible from this host.
//  4. Release the locks.
//
// Commit point: the first change to the tags of a source, in step 2 or 3.
//
// After a crash: before that point nothing has changed. Afterwards, the remaining tags still keep the guest from
// starting, and its next start repeats the recovery. When the source host returns, its Finish reads the decision from the
// sources: it commits if one is retired, and refuses to if one is usable again.

// Interrupted returns the key of the migration that keeps guests from starting with a volume, or "".
func Interrupted(volume model.Volume) string {
	if leaving, isLeaving := volume.Leaving(); isLeaving {
		return leaving.Command
	}

	key, _ := volume.HasTagOf(model.TagArriving)
	awaitsOnlyCommit := volume.HasTag(model.TagIncomplete+key) && !volume.IncompleteByOther(key)
	if !awaitsOnlyCommit {
		return ""
	}
	return key
}

// Recover ends the Interrupted migration of a disk in this host's definition of a guest, if that disk has the newest data.
func Recover(ctx context.Context, d deps.Deps, uuid string, disk model.Volume) error {
	r := recovery{Deps: d, uuid: uuid, work: activation.Owner{Key: Interrupted(disk)}}
	err := r.run(ctx, disk)
	_, releaseErr := releaseHolds(context.WithoutCancel(ctx), d.Engine, r.work.Key)
	return errors.Join(err, releaseErr)
}

// recovery is one attempt to decide a migration.
type recovery struct {
	deps.Deps
	uuid string           // of the guest
	work activation.Owner // has the key of the interrupted command
}

func (r recovery) run(ctx context.Context, disk model.Volume) error {
	sources, _, err := r.findVolumes(ctx)
	if err != nil {
		return err
	}
	// The locks prove that the source's QEMU is gone, and exclude the opposite decision on another host.
	if err := r.Engine.AcquireAll(ctx, r.work, sources); err != nil {
		return err
	}
	// The tags may have changed before the volumes were locked.
	sources, copies, err := r.findVolumes(ctx)
	if err != nil {
		return err
	}

	if leaving, isSource := disk.Leaving(); isSource {
		return r.undo(ctx, leaving, sources)
	}
	if len(sources) == 0 {
		return refuse.InUse("nothing on this host's storage shows that the source of %s is outdated; "+
			"wait for the command or, if the guest last ran on this copy, run %s",
			disk.Name(), api.Advise("lvchange --deltag %s%s %s", model.TagIncomplete, r.work.Key, disk.Name()))
	}
	return r.complete(ctx, sources, copies)
}

// findVolumes finds the migration's volumes by their tags.
func (r recovery) findVolumes(ctx context.Context) (sources, copies []model.Volume, err error) {
	volumes, err := r.Engine.ManagedVolumes(ctx)
	if err != nil {
		return nil, nil, err
	}

	for _, volume := range volumes {
		leaving, _ := volume.Leaving()
		isLeaving := leaving.Command == r.work.Key
		isRetired := volume.HasTag(model.TagSuperseded) && volume.HasTag(model.TagPivot+r.work.Key)
		switch {
		case isLeaving || isRetired:
			sources = append(sources, volume)
		case Interrupted(volume) == r.work.Key:
			copies = append(copies, volume)
		}
	}
	return sources, copies, nil
}

// complete decides for the copies. libvirt puts them into a definition only once they are filled.
func (r recovery) complete(ctx context.Context, sources, copies []model.Volume) error {
	for _, source := range sources {
		leaving, isLeaving := source.Leaving()
		if !isLeaving { // already retired
			continue
		}
		if err := retireSource(ctx, r.Deps, leaving, r.uuid, source); err != nil {
			return err
		}
	}

	remove := []string{model.TagIncomplete + r.work.Key, model.TagArriving + r.work.Key}
	return r.Engine.RetagAll(ctx, r.work, copies, nil, remove)
}

// undo decides for the sources. The command removes the copies when its host returns.
func (r recovery) undo(ctx context.Context, leaving model.Leaving, sources []model.Volume) error {
	isRetired := func(source model.Volume) bool { return !source.HasTag(leaving.Tag()) }
	if slices.ContainsFunc(sources, isRetired) {
		return refuse.InUse("the guest has moved to %s; start it there", leaving.To)
	}

	// libvirt defines the guest with its new disks before it lets it run. It may have moved on since.
	instances, err := r.findGuest(ctx, leaving)
	if err != nil {
		return err
	}
	for _, guest := range instances {
		if guest.Running() {
			return refuse.InUse("the guest has a QEMU process on %s", guest.Host)
		}
		if guest.Defined && !writesAll(guest, sources) {
			return refuse.InUse("the guest has other disks on %s, which may be newer; start it there, or undefine it there to give them up",
				guest.Host)
		}
	}
	return keepSources(ctx, r.Deps, leaving, sources)
}

// findGuest returns the guest as each host has it. Every host must answer, except the source, which may have failed.
func (r recovery) findGuest(ctx context.Context, leaving model.Leaving) ([]lookup.Copy, error) {
	query := lookup.Query{UUID: r.uuid}
	answers, err := r.Lookup().Everywhere(ctx, query)
	if err != nil {
		return nil, err
	}

	delete(answers.Silent, leaving.From)
	if err := answers.Err(); err != nil {
		return nil, err
	}
	for _, host := range answers.Down {
		if host != leaving.From {
			return nil, refuse.InUse("%s is down, and the guest may have run there with newer disks", host)
		}
	}
	if slices.Contains(answers.Answered, leaving.To) {
		return answers.Copies, nil
	}

	// The destination was not asked, because it shares no storage with this host.
	there, err := r.Lookup().Ask(ctx, leaving.To, query)
	if err != nil {
		return nil, err
	}
	return append(answers.Copies, there...), nil
}

// writesAll reports whether each of the volumes is the top image of one of the guest's disks.
func writesAll(guest lookup.Copy, volumes []model.Volume) bool {
	for _, volume := range volumes {
		if !slices.ContainsFunc(guest.Disks, func(disk lookup.Disk) bool { return disk.Top() == volume.Name() }) {
			return false
		}
	}
	return true
}
