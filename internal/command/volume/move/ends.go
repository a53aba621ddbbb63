package move

import (
	"context"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// The two ends of a move are its source and its destination. Each is a volume ("vg/lv") or a file (an absolute path).
// A volume records the progress of the move in its tags; for files, see source_file.go and dest_file.go. A source
// that is a block device outside the managed VGs counts as a file; source_device.go has the differences.

func (d moveDisk) fromFile() bool { return filepath.IsAbs(d.Volume) }

func (d moveDisk) fromDevice() bool { return d.Device != nil }

func (d moveDisk) toFile() bool { return filepath.IsAbs(d.Dest) }

func (d moveDisk) involvesFile() bool { return d.fromFile() || d.toFile() }

// pathOf returns the path by which a guest refers to an end.
func pathOf(end string) string {
	if filepath.IsAbs(end) {
		return end
	}
	return managedlv.Device(end)
}

// targets returns the command targets that keep other commands away from both ends.
func (d moveDisk) targets() []command.Target {
	source := command.Target{Volume: d.SourceID, Name: d.Volume}
	if d.fromFile() {
		source = command.PlannedTarget(d.File.Path)
	}
	return []command.Target{source, command.PlannedTarget(d.Dest)}
}

// isAt reports whether the <source> of a guest's disk refers to the given end.
func (k mover) isAt(source domain.Source, end string, id model.VolumeID) (bool, error) {
	if !filepath.IsAbs(end) {
		return k.GuestDisks().IsAt(source, end, id)
	}
	return k.locate(source) == end, nil
}

// locate returns the path of a <source>, or "" if it has none, as in an undefined pool.
func (k mover) locate(source domain.Source) string {
	located, _ := k.Resolver.Locate(source) //nolint:errcheck // the path is then empty
	if located.Path == "" {
		return ""
	}
	return filepath.Clean(located.Path)
}

// unmanagedSource is a source that has neither a lock nor tags: a sourceFile or a sourceDevice. Each method can be repeated.
type unmanagedSource interface {
	state(context.Context) (sourceState, error)
	// withdraw keeps the guest from starting before an offline move commits. It fails if the source may have changed.
	withdraw(context.Context) error
	supersede(context.Context) error
	// reinstate undoes withdraw and supersede.
	reinstate(context.Context) error
}

// unmanagedSource returns the source of a disk that moves from a file or block device.
func (k mover) unmanagedSource(work activation.Owner, disk moveDisk) unmanagedSource {
	if disk.fromDevice() {
		return sourceDevice{mover: k, work: work, disk: disk}
	}
	return k.sourceFile(work.Key, disk)
}

// sourceState is the current state of a source.
type sourceState struct {
	model.Volume      // zero for a file
	exists       bool // false if another volume or file has taken its name
	superseded   bool // no guest can start from it
	committed    bool // superseded by the commit of this offline move
	withdrawn    bool // an unmanagedSource that this offline move has withdrawn, but not superseded yet
}

// usable reports whether the source exists and is not marked as outdated.
func (s sourceState) usable() bool { return s.exists && !s.superseded }

// observeSource reads the state of a disk's source, from the point of view of the command with the given key.
func (k mover) observeSource(ctx context.Context, key string, disk moveDisk) (sourceState, error) {
	if disk.fromFile() {
		return k.unmanagedSource(activation.Owner{Key: key}, disk).state(ctx)
	}

	volume, err := k.Engine.Lookup(ctx, disk.Volume)
	if inventory.IsGone(err) {
		return sourceState{}, nil
	}
	if err != nil {
		return sourceState{}, err
	}
	if volume.ID != disk.SourceID {
		return sourceState{}, nil
	}

	superseded := volume.HasTag(model.TagSuperseded)
	return sourceState{
		Volume:     volume,
		exists:     true,
		superseded: superseded,
		committed:  superseded && volume.HasTag(model.TagPivot+key),
	}, nil
}

// supersede prevents guests from starting from the source. A volume gets moreTags in the same step.
func (k mover) supersede(ctx context.Context, work activation.Owner, disk moveDisk, moreTags ...string) error {
	if disk.fromFile() {
		return k.unmanagedSource(work, disk).supersede(ctx)
	}
	return k.retagSource(ctx, work, disk, append(disk.outdatedTags(), moreTags...), nil)
}

// outdatedTags returns the tags that mark a source volume as outdated, and as a leftover of its guest.
func (d moveDisk) outdatedTags() []string {
	return append([]string{model.TagSuperseded}, model.LeftoverTags(d.guestUUID())...)
}

// retagSource adds and removes tags. It does nothing unless the source is a volume that still exists.
func (k mover) retagSource(ctx context.Context, work activation.Owner, disk moveDisk, add, remove []string) error {
	if disk.fromFile() {
		return nil
	}
	src, err := k.observeSource(ctx, work.Key, disk)
	if err != nil || !src.exists {
		return err
	}

	if slices.Contains(add, model.TagSuperseded) {
		// No definition will state the format of the source any more, so its tags must.
		add = slices.Concat(add, copyplan.MissingFormatTags(src.Volume, disk.sourceTags()))
	}
	return k.Engine.Retag(ctx, work, src.Volume, add, remove)
}

// sourceTags returns tags that include the format and encryption of the source.
func (d moveDisk) sourceTags() []string {
	if !d.changesFormat() {
		return d.Tags
	}
	return storage.Layer{Image: api.Image{Format: d.Format}}.Tags()
}

// leftoverNotes describe the source after a move, and what the plan has noted. marked is the wording for a volume, such as "is marked".
func (p movePlan) leftoverNotes(d moveDisk, key, marked string) []api.Text {
	const deleteIt = "delete it when you no longer need it"
	planned := command.NoteOf(d.Note, d.compaction(), blockPull())
	switch {
	case d.fromDevice():
		return []api.Text{{Message: d.deviceLeftover()}, planned}
	case d.fromFile():
		return []api.Text{api.Textf("%s was renamed to %s: %s", d.Volume, d.File.Path+suffixSuperseded+key, deleteIt), planned}
	case p.PrecedesPrune:
		return []api.Text{planned}
	}
	return []api.Text{api.Textf("%s %s as superseded: %s", d.Volume, marked, deleteIt), planned}
}

// compaction and blockPull are what the note of a disk can advise.
func (d moveDisk) compaction() api.Remedy { return api.Advise("virtlvm volume compact %s", d.Dest) }

func blockPull() api.Remedy { return api.Advise("virsh blockpull") }

// destState is the current state of a destination, from the point of view of one command.
type destState struct {
	model.Volume // zero for a file
	exists       bool
	created      bool // this command has created it
	incomplete   bool // the move has not committed it yet
	pivot        bool // the switch to it has begun; until then, the source is certainly current (model.TagPivot)
}

// verified reports whether an offline move has verified the destination and may have switched to it.
func (s destState) verified() bool {
	if !s.created {
		return false
	}
	return s.pivot || !s.incomplete
}

// complete reports whether this command has both created and committed the destination.
func (s destState) complete() bool { return s.created && !s.incomplete }

// observeDest reads the state of a disk's destination, from the point of view of the command with the given key.
func (k mover) observeDest(ctx context.Context, key string, disk moveDisk) (destState, error) {
	if disk.toFile() {
		return k.destFileState(ctx, key, disk)
	}

	volume, err := k.Engine.Lookup(ctx, disk.Dest)
	if inventory.IsGone(err) {
		return destState{}, nil
	}
	if err != nil {
		return destState{}, err
	}
	return destState{
		Volume:     volume,
		exists:     true,
		created:    volume.HasTag(model.TagCommand + key),
		incomplete: volume.HasTag(model.TagIncomplete + key),
		pivot:      volume.HasTag(model.TagPivot + key),
	}, nil
}

// output returns the destination of a disk. A move commits it by its own protocol; see markComplete and secureFiles.
func (k mover) output(work activation.Owner, disk moveDisk) dest.Dest {
	if disk.toFile() {
		return dest.File{Deps: k.Deps, Key: work.Key, Target: disk.Target}
	}
	drop := []string{model.TagPivot + work.Key}
	if disk.fromDevice() {
		drop = append(drop, disk.deviceTags()...)
	}
	return dest.Volume{
		Deps:       k.Deps,
		Work:       work,
		Name:       disk.Dest,
		Properties: disk.Properties,
		Drop:       drop,
		Guest:      disk.guestUUID(),
	}
}

// createDest creates the destination of a disk. copied is the number of bytes that the copy overwrites if the space
// behind them must be zeroed, and otherwise 0.
func (k mover) createDest(
	ctx context.Context, work activation.Owner, disk moveDisk, content storage.Volume, copied int64,
) (dest.Target, error) {
	spec := dest.Spec{Copied: copied, Tags: disk.Tags}
	if disk.Chain != nil {
		spec.Tags = k.withBackingTag(ctx, disk.Tags, disk.Chain[1].Path)
	}
	if !disk.toFile() {
		size, err := k.newSize(ctx, work.Guest, disk, content)
		if err != nil {
			return dest.Target{}, err
		}
		spec.Size = size
	}
	return k.output(work, disk).Create(ctx, spec)
}

// markPivot records that the guest is about to switch. A file needs that only if its source is superseded after the
// switch, which is the case in a live move from another file.
func (k mover) markPivot(ctx context.Context, work activation.Owner, disk moveDisk, dst destState) error {
	if !disk.toFile() {
		return k.Engine.Retag(ctx, work, dst.Volume, []string{model.TagPivot + work.Key}, nil)
	}
	live := work.Guest != ""
	if live && disk.fromFile() {
		return k.Files.MarkUsed(disk.Target, work.Key)
	}
	return nil
}

// markComplete ends the move of a disk whose source is superseded. It commits the destination last, so that the guest
// cannot start until its snapshots and definitions are up to date. The results of the hosts are added to defined.
func (k mover) markComplete(
	ctx context.Context, work activation.Owner, plan movePlan, disk moveDisk, dst destState, defined *redefinition,
) error {
	volumeIsCommitted := !disk.toFile() && !dst.incomplete
	if volumeIsCommitted && plan.Owner.UUID != "" && k.Registry.Registered(plan.Owner.UUID) {
		return nil // the guest may have changed since, so its definitions must be left alone
	}

	if plan.Relocation != nil && dst.incomplete {
		if err := k.adoptCopies(ctx, work, plan, disk, dst.Volume); err != nil {
			return err
		}
	}
	if err := k.redefineAll(ctx, work.Key, disk, defined); err != nil {
		return err
	}
	if disk.Chain != nil {
		if err := k.redefineChain(ctx, work.Key, disk); err != nil {
			return err
		}
	}

	if disk.toFile() || !dst.exists {
		return nil
	}
	// A volume that was lost in the meantime does not fail the move: the guest has switched, whatever became of it since.
	_, err := k.output(work, disk).Commit(ctx)
	return err
}
