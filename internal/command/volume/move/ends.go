package move

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Each end of a move is a volume ("vg/lv") or a file (an absolute path). A volume records the progress of the move in
// its tags; for files, see sourcefile.go and destfile.go.

func (d moveDisk) fromFile() bool { return filepath.IsAbs(d.Volume) }

func (d moveDisk) toFile() bool { return filepath.IsAbs(d.Dest) }

// pathOf returns the path by which a guest refers to an end.
func pathOf(end string) string {
	if filepath.IsAbs(end) {
		return end
	}
	return deps.Device(end)
}

// targets keep other commands away from both ends.
func (d moveDisk) targets() []command.Target {
	source := command.Target{Volume: d.SourceID, Name: d.Volume}
	if d.fromFile() {
		source = deps.PlannedTarget(d.File.Path)
	}
	return []command.Target{source, deps.PlannedTarget(d.Dest)}
}

// isAt reports whether the source of a guest's disk is the given end.
func (k mover) isAt(s domain.Source, end string, id model.VolumeID) (bool, error) {
	if !filepath.IsAbs(end) {
		return k.IsAt(s, end, id)
	}
	return k.locate(s) == end, nil
}

// locate returns the path of a source, or "" if it has none, as in an undefined pool.
func (k mover) locate(s domain.Source) string {
	if s, _ = k.Resolver.Locate(s); s.Path == "" { //nolint:errcheck // the path is then empty
		return ""
	}
	return filepath.Clean(s.Path)
}

// sourceState is the current state of a source.
type sourceState struct {
	model.Volume // zero for a file
	exists       bool
	superseded   bool // no guest can start from it
	committed    bool // superseded by the commit of this offline move
}

func (k mover) observeSource(ctx context.Context, key string, disk moveDisk) (sourceState, error) {
	if disk.fromFile() {
		return k.sourceFile(key, disk).state(ctx)
	}
	volume, err := k.Engine.Lookup(ctx, disk.Volume)
	if deps.IsNotFound(err) || err == nil && volume.ID != disk.SourceID {
		return sourceState{}, nil
	}
	superseded := volume.HasTag(model.TagSuperseded)
	return sourceState{volume, err == nil, superseded, superseded && volume.HasTag(model.TagPivot+key)}, err
}

// supersede prevents guests from starting from the source. A volume gets any further tags in the same step.
func (k mover) supersede(ctx context.Context, work activation.Work, disk moveDisk, more ...string) error {
	if disk.fromFile() {
		return k.sourceFile(work.Key, disk).supersede(ctx)
	}
	return k.retagSource(ctx, work, disk, append(disk.outdatedTags(), more...), nil)
}

// outdatedTags are those of a source volume after the move.
func (d moveDisk) outdatedTags() []string {
	return append([]string{model.TagSuperseded}, model.LeftoverTags(cmp.Or(d.Users...).UUID)...)
}

// retagSource does nothing unless the source is a volume that still exists.
func (k mover) retagSource(ctx context.Context, work activation.Work, disk moveDisk, add, del []string) error {
	if disk.fromFile() {
		return nil
	}
	src, err := k.observeSource(ctx, work.Key, disk)
	if err != nil || !src.exists {
		return err
	}
	if slices.Contains(add, model.TagSuperseded) { // no definition will state its format
		add = slices.Concat(add, deps.MissingFormatTags(src.Volume, disk.sourceTags()))
	}
	return k.Engine.Retag(ctx, work, src.Volume, add, del)
}

// sourceTags include the format and encryption of the source.
func (d moveDisk) sourceTags() []string {
	if d.Format == d.ToFormat {
		return d.Tags
	}
	return storage.Layer{Image: api.Image{Format: d.Format}}.Tags()
}

// leftoverNote describes the source after a move. tagged is the wording for a volume.
func (d moveDisk) leftoverNote(key, tagged string) string {
	text := fmt.Sprintf("%s %s %s", d.Volume, tagged, model.TagSuperseded)
	if d.fromFile() {
		text = fmt.Sprintf("%s was renamed to %s", d.Volume, d.File.Path+suffixSuperseded+key)
	}
	return text + ": delete it when you no longer need it" + d.Note
}

// destState is the current state of a destination, from the point of view of one command.
type destState struct {
	model.Volume // zero for a file
	exists       bool
	created      bool // by this command
	incomplete   bool
	pivot        bool // see model.TagPivot
}

// verified reports whether an offline move has verified the destination and may have switched to it.
func (s destState) verified() bool { return s.created && (s.pivot || !s.incomplete) }

func (k mover) observeDest(ctx context.Context, key string, disk moveDisk) (destState, error) {
	if disk.toFile() {
		return k.destFileState(ctx, key, disk)
	}
	volume, err := k.Engine.Lookup(ctx, disk.Dest)
	if deps.IsNotFound(err) {
		return destState{}, nil
	}
	return destState{volume, err == nil, volume.HasTag(model.TagCommand + key), volume.HasTag(model.TagIncomplete + key), volume.HasTag(model.TagPivot + key)}, err
}

// output returns the destination of a disk. A move commits it by its own protocol; see markComplete and secureFiles.
func (k mover) output(work activation.Work, disk moveDisk) dest.Dest {
	if disk.toFile() {
		return dest.File{Deps: k.Deps, Key: work.Key, Target: disk.Target}
	}
	return dest.Volume{Deps: k.Deps, Work: work, Name: disk.Dest, Properties: disk.Properties, Drop: []string{model.TagPivot + work.Key}, Guest: cmp.Or(disk.Users...).UUID}
}

// createDest creates the destination of a disk; see dest.Spec for copied.
func (k mover) createDest(ctx context.Context, work activation.Work, disk moveDisk, content storage.Volume, copied int64) (_ dest.Target, err error) {
	spec := dest.Spec{Copied: copied, Tags: disk.Tags}
	if disk.Chain != nil {
		spec.Tags = k.withBackingTag(ctx, disk.Tags, disk.Chain[1].Path)
	}
	if !disk.toFile() {
		if spec.Size, err = k.newSize(ctx, work.Guest, disk, content); err != nil {
			return dest.Target{}, err
		}
	}
	return k.output(work, disk).Create(ctx, spec)
}

// markPivot records that the guest is about to switch. A file needs that only if its source is superseded afterwards.
func (k mover) markPivot(ctx context.Context, work activation.Work, disk moveDisk, dst destState) error {
	if disk.toFile() && disk.fromFile() && work.Guest != "" {
		return k.Files.MarkUsed(disk.Target, work.Key)
	}
	if disk.toFile() {
		return nil
	}
	return k.Engine.Retag(ctx, work, dst.Volume, []string{model.TagPivot + work.Key}, nil)
}

// markComplete ends the move of a disk whose source is superseded. It commits the destination last, so that the guest
// cannot start until its snapshots and definitions are up to date.
func (k mover) markComplete(ctx context.Context, work activation.Work, plan movePlan, disk moveDisk, dst destState, defined *redefinition) error {
	if !dst.incomplete && !disk.toFile() && plan.Owner.UUID != "" && k.Registered(plan.Owner.UUID) { // the guest may have changed since
		return nil
	}
	if plan.Relocation != nil && dst.incomplete {
		if err := k.adoptCopies(ctx, work, plan, disk, dst.Volume); err != nil {
			return err
		}
	}
	err := k.redefineAll(ctx, work.Key, disk, defined)
	if err == nil && disk.Chain != nil {
		err = k.redefineChain(ctx, disk)
	}
	if err == nil && !disk.toFile() && dst.exists {
		_, err = k.output(work, disk).Commit(ctx) // the guest has switched, whatever became of the volume since
	}
	return err
}
