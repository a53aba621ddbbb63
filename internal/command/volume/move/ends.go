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

func (k mover) source(ctx context.Context, key string, d moveDisk) (sourceState, error) {
	if d.fromFile() {
		return k.sourceFile(key, d).state(ctx)
	}
	v, err := k.Engine.Lookup(ctx, d.Volume)
	if deps.IsNotFound(err) || err == nil && v.ID != d.SourceID {
		return sourceState{}, nil
	}
	superseded := v.HasTag(model.TagSuperseded)
	return sourceState{v, err == nil, superseded, superseded && v.HasTag(model.TagPivot+key)}, err
}

// supersede prevents guests from starting from the source. A volume gets any further tags in the same step.
func (k mover) supersede(ctx context.Context, w activation.Work, d moveDisk, more ...string) error {
	if d.fromFile() {
		return k.sourceFile(w.Key, d).supersede(ctx)
	}
	return k.retagSource(ctx, w, d, append(d.outdatedTags(), more...), nil)
}

// outdatedTags are those of a source volume after the move.
func (d moveDisk) outdatedTags() []string {
	return append([]string{model.TagSuperseded}, model.LeftoverTags(cmp.Or(d.Users...).UUID)...)
}

// retagSource does nothing unless the source is a volume that still exists.
func (k mover) retagSource(ctx context.Context, w activation.Work, d moveDisk, add, del []string) error {
	if d.fromFile() {
		return nil
	}
	src, err := k.source(ctx, w.Key, d)
	if err != nil || !src.exists {
		return err
	}
	if slices.Contains(add, model.TagSuperseded) { // no definition will state its format
		add = slices.Concat(add, deps.MissingFormatTags(src.Volume, d.sourceTags()))
	}
	return k.Engine.Retag(ctx, w, src.Volume, add, del)
}

// sourceTags include the format and encryption of the source.
func (d moveDisk) sourceTags() []string {
	if d.Format == d.ToFormat {
		return d.Tags
	}
	return storage.Layer{Image: api.Image{Format: d.Format}}.Tags()
}

// leftover describes the source after a move. tagged is the wording for a volume.
func (d moveDisk) leftover(key, tagged string) string {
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

// copied reports whether an offline move has verified the destination and may have switched to it.
func (s destState) copied() bool { return s.created && (s.pivot || !s.incomplete) }

func (k mover) dest(ctx context.Context, key string, d moveDisk) (destState, error) {
	if d.toFile() {
		return k.destFileState(ctx, key, d)
	}
	v, err := k.Engine.Lookup(ctx, d.Dest)
	if deps.IsNotFound(err) {
		return destState{}, nil
	}
	return destState{v, err == nil, v.HasTag(model.TagCommand + key), v.HasTag(model.TagIncomplete + key), v.HasTag(model.TagPivot + key)}, err
}

// output returns the destination of a disk. A move commits it by its own protocol; see markComplete and secureFiles.
func (k mover) output(w activation.Work, d moveDisk) dest.Dest {
	if d.toFile() {
		return dest.File{Deps: k.Deps, Key: w.Key, Target: d.Target}
	}
	return dest.Volume{Deps: k.Deps, Work: w, Name: d.Dest, Properties: d.Properties, Drop: []string{model.TagPivot + w.Key}, Guest: cmp.Or(d.Users...).UUID}
}

// create creates the destination of a disk; see dest.Spec for copied.
func (k mover) create(ctx context.Context, w activation.Work, d moveDisk, content storage.Volume, copied int64) (_ dest.Target, err error) {
	spec := dest.Spec{Copied: copied, Tags: d.Tags}
	if d.Chain != nil {
		spec.Tags = k.withBackingTag(ctx, d.Tags, d.Chain[1].Path)
	}
	if !d.toFile() {
		if spec.Size, err = k.newSize(ctx, w.Guest, d, content); err != nil {
			return dest.Target{}, err
		}
	}
	return k.output(w, d).Create(ctx, spec)
}

// markPivot records that the guest is about to switch. A file needs that only if its source is superseded afterwards.
func (k mover) markPivot(ctx context.Context, w activation.Work, d moveDisk, dst destState) error {
	if d.toFile() && d.fromFile() && w.Guest != "" {
		return k.Files.MarkUsed(d.Target, w.Key)
	}
	if d.toFile() {
		return nil
	}
	return k.Engine.Retag(ctx, w, dst.Volume, []string{model.TagPivot + w.Key}, nil)
}

// markComplete ends the move of a disk whose source is superseded. It commits the destination last, so that the guest
// cannot start until its snapshots and definitions are up to date.
func (k mover) markComplete(ctx context.Context, w activation.Work, p movePlan, d moveDisk, dst destState, defined *redefinition) error {
	if !dst.incomplete && !d.toFile() && p.Owner.UUID != "" && k.Registered(p.Owner.UUID) { // the guest may have changed since
		return nil
	}
	if p.Relocation != nil && dst.incomplete {
		if err := k.adoptCopies(ctx, w, p, d, dst.Volume); err != nil {
			return err
		}
	}
	err := k.redefineAll(ctx, w.Key, d, defined)
	if err == nil && d.Chain != nil {
		err = k.redefineChain(ctx, d)
	}
	if err == nil && !d.toFile() && dst.exists {
		_, err = k.output(w, d).Commit(ctx) // the guest has switched, whatever became of the volume since
	}
	return err
}
