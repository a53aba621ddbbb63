package evacuate

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/disk/storage"
)

// Survey is the distance to a Goal.
type Survey struct {
	deps.Deps
	Goal
	all     []model.Volume
	selects func(model.Volume) bool
	// Pending are still to move, the records last.
	Pending []model.Volume
	// Spent are to be deleted: originals whose copies have taken over, and copies that were never completed.
	Spent []model.Volume
	// interim are still to get their names back.
	interim []model.Volume
}

// Survey lists the volumes.
func (s Sequence) Survey(ctx context.Context, goal Goal) (Survey, error) {
	if _, err := s.Engine.Space(ctx, goal.VG); err != nil { // an invisible VG is not an empty one
		return Survey{}, err
	}
	selects, err := s.selection(ctx, goal)
	if err != nil {
		return Survey{}, err
	}
	all, err := s.Engine.ManagedVolumes(ctx)
	if err != nil {
		return Survey{}, err
	}

	now := Survey{Deps: s.Deps, Goal: goal, all: all, selects: selects}
	now.classify()
	return now, nil
}

// classify fills the lists of the survey.
func (s *Survey) classify() {
	var records []model.Volume
	for _, v := range s.all {
		switch {
		case isRecord(v):
			if s.selects(v) {
				records = append(records, v)
			}
		case s.isSpent(v):
			s.Spent = append(s.Spent, v)
		case s.mustMove(v):
			s.Pending = append(s.Pending, v)
		case s.isOnDetour(v) && v.Interim():
			s.interim = append(s.interim, v)
		}
	}
	s.Pending = append(s.Pending, records...)
}

// isSpent reports whether a volume is to be deleted: an original that its copy has replaced, or an abandoned copy. Either must
// belong to a move that serves the goal.
func (s Survey) isSpent(v model.Volume) bool {
	isOnDetour := s.isOnDetour(v)
	removesLUN := s.PV != "" // what a move to another VG has left is not for the removal of a LUN to delete
	isOwnOriginal := s.selects(v) && !removesLUN
	if (isOwnOriginal || isOnDetour) && s.replaced(v) {
		return true
	}
	isOwnCopy := s.selects(s.originalOf(v))
	return (isOwnCopy || isOnDetour) && s.abandoned(v)
}

// mustMove reports whether the goal selects a volume, or its move to an interim volume has been interrupted after the copy.
func (s Survey) mustMove(v model.Volume) bool {
	if s.selects(v) {
		return true
	}
	copied := s.detourCopyOf(v)
	return s.isOnDetour(v) && copied.Interim() && isComplete(copied)
}

// isOnDetour reports whether a volume takes part in the two moves by which a disk keeps its name, as the source or the destination of
// either. A compaction deals only with the detour of its own volume.
func (s Survey) isOnDetour(v model.Volume) bool {
	takesPart := v.Interim() || exists(s.detourCopyOf(v)) || s.originalOf(v).Interim()
	if s.LV == "" {
		return takesPart
	}
	isCompacted := v.VG == s.VG && strings.TrimSuffix(v.LV, model.InterimSuffix) == s.LV
	return takesPart && isCompacted
}

// detourCopyOf returns the copy of a volume if either is an interim volume, and otherwise the zero Volume.
func (s Survey) detourCopyOf(v model.Volume) model.Volume {
	return s.find(func(other model.Volume) bool { return other.CopyOf(v) && (other.Interim() || v.Interim()) })
}

// originalOf returns the volume of which another is a copy, or the zero Volume.
func (s Survey) originalOf(v model.Volume) model.Volume { return s.find(v.CopyOf) }

func exists(v model.Volume) bool { return v.VG != "" }

func isComplete(v model.Volume) bool { return managedlv.CheckComplete(v) == nil }

// selection returns the test for the volumes that a goal names.
func (s Sequence) selection(ctx context.Context, goal Goal) (func(model.Volume) bool, error) {
	switch {
	case goal.LV != "":
		return func(v model.Volume) bool { return v.ID == goal.Compact && !v.Interim() }, nil
	case goal.PV == "":
		return func(v model.Volume) bool { return v.VG == goal.VG }, nil
	}
	pv, err := s.SharedVGs().FindPV(ctx, goal.PV)
	if err != nil {
		return nil, err
	}
	names, err := s.LUNs.Residents(ctx, pv)
	if err != nil {
		return nil, err
	}
	return func(v model.Volume) bool { return v.VG == goal.VG && (v.Moving || slices.Contains(names, v.LV)) }, nil
}

func isRecord(v model.Volume) bool { return strings.HasPrefix(v.LV, model.RecordLV("")) }

// find returns the zero Volume if none matches.
func (s Survey) find(matches func(model.Volume) bool) model.Volume {
	if i := slices.IndexFunc(s.all, matches); i >= 0 {
		return s.all[i]
	}
	return model.Volume{}
}

// Copied reports whether a volume has a complete copy.
func (s Survey) Copied(v model.Volume) bool {
	return slices.ContainsFunc(s.all, func(o model.Volume) bool { return o.CopyOf(v) && isComplete(o) })
}

// copiedBy reports whether one of some steps has created the copy of a volume.
func (s Survey) copiedBy(steps []command.Child, name string) bool {
	v := s.find(func(v model.Volume) bool { return v.Name() == name })
	twin := s.find(func(o model.Volume) bool { return o.CopyOf(v) })
	return slices.ContainsFunc(steps, func(c command.Child) bool {
		return twin.HasTag(fmt.Sprint(model.TagCommand, c.Origin, "-", c.Sequence))
	})
}

// replaced reports whether a complete copy has taken over from a volume, and no overlay can still be based on it.
func (s Survey) replaced(v model.Volume) bool {
	_, isLayer := v.HasTagOf(model.TagLayer)
	mayBeBacking := isLayer || v.HasTag(model.TagShared)
	return v.HasTag(model.TagSuperseded) && !mayBeBacking && s.Copied(v)
}

// abandoned reports whether a volume is a copy to which no guest can have switched. Its lock protects one in progress.
func (s Survey) abandoned(v model.Volume) bool {
	creator, _ := v.HasTagOf(model.TagCommand)
	wasNeverCompleted := v.HasTag(model.TagIncomplete+creator) && !v.IncompleteByOther(creator)
	if !wasNeverCompleted || !exists(s.originalOf(v)) {
		return false
	}
	mayHavePivoted := slices.ContainsFunc(s.all, func(other model.Volume) bool { return other.HasTag(model.TagPivot + creator) })
	return !mayHavePivoted
}

// candidates yields the possible next steps in order of preference, each with the volume that it serves.
func (s Survey) candidates(ctx context.Context) iter.Seq2[string, api.CommandRequest] {
	return func(yield func(string, api.CommandRequest) bool) {
		for _, v := range slices.Backward(s.Spent) {
			if !yield(v.Name(), command.NewRequest(api.KindVolumeDelete, "", api.DeleteArgs{Volume: v.Name()})) {
				return
			}
		}
		for i, v := range slices.Concat(s.Pending, s.interim) {
			isInterim := i >= len(s.Pending)
			for _, req := range s.stepsFor(ctx, v, isInterim) {
				if !yield(v.Name(), req) {
					return
				}
			}
		}
	}
}

// stepsFor returns the steps that move a volume or, first, what is based on it.
func (s Survey) stepsFor(ctx context.Context, v model.Volume, isInterim bool) []api.CommandRequest {
	content := storage.Volume{Volume: v}
	if !isRecord(v) {
		content = s.Engine.Describe(ctx, v, "")
	}
	if !isInterim && s.needsPVMove(content) {
		return []api.CommandRequest{command.NewRequest(api.KindVolumePVMove, "", api.PVMoveArgs{Volume: v.Name(), PV: s.PV})}
	}

	var steps []api.CommandRequest
	args := s.relocation(v, isInterim)
	for _, guest := range Guests(content) {
		args.Guest = guest
		steps = append(steps, command.NewRequest(api.KindVolumeRelocate, "", args))
	}
	if len(steps) > 0 {
		return steps
	}
	for _, name := range append(content.Overlays, v.Name()) {
		args.Volume = name
		steps = append(steps, command.NewRequest(api.KindVolumeRelocate, "", args))
	}
	return steps
}

// needsPVMove reports whether pvmove, instead of a copy, takes a volume off the LUN of the goal.
func (s Survey) needsPVMove(v storage.Volume) bool {
	if s.PV == "" {
		return false
	}
	awaitsSwitchToCopy := s.Copied(v.Volume) && !s.replaced(v.Volume)
	if awaitsSwitchToCopy {
		return false
	}
	return v.Moving || sharedvg.PVMoveObstacle(v) == nil
}

// relocation returns the arguments that say where a volume goes, and which others may go with it.
func (s Survey) relocation(v model.Volume, isInterim bool) api.RelocateArgs {
	args := api.RelocateArgs{Bandwidth: s.Bandwidth, Compact: s.LV != ""}
	switch {
	case isInterim:
		args.Volumes = around(s.interim, v)
	case s.ToVG != "" && v.VG == s.VG:
		args.FromVG = s.VG
		args.ToVG = s.ToVG
	default:
		args.Volumes = around(inVG(s.Pending, v.VG), v)
	}
	return args
}

func inVG(volumes []model.Volume, vg string) []model.Volume {
	return slices.DeleteFunc(slices.Clone(volumes), func(v model.Volume) bool { return v.VG != vg })
}

// around returns the names of as many volumes next to v as the arguments of a command can hold.
func around(all []model.Volume, v model.Volume) []string {
	const reach = 100
	i := slices.IndexFunc(all, func(o model.Volume) bool { return o.ID == v.ID })
	return model.Names(all[max(0, i-reach):min(len(all), i+reach)])
}

// Guests returns those that must switch when a volume moves.
func Guests(v storage.Volume) (names []string) {
	for _, u := range v.Uses {
		isCurrentDisk := u.Part == api.PartDisk && u.Role == string(model.RoleWritable) && !v.Retired()
		if isCurrentDisk || u.Part == api.PartBacking {
			names = append(names, u.Guest)
		}
	}
	if len(names) == 0 && v.Records != nil && v.InSnapshots() {
		names = append(names, v.Records().Layer)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
