package vacate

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
	"virtlvm/internal/disk/storage"
)

// Survey is the distance to a Goal.
type Survey struct {
	deps.Deps
	Goal
	all []model.Volume
	// Pending are still to move, the records last.
	Pending []model.Volume
	// Spent are to be deleted: originals whose copies have taken over, and copies that were never completed.
	Spent []model.Volume
	// interim are still to get their names back.
	interim []model.Volume
}

// Survey lists the volumes.
func (s Sequence) Survey(ctx context.Context, goal Goal) (now Survey, err error) {
	now = Survey{Deps: s.Deps, Goal: goal}
	if _, err := s.Engine.Space(ctx, goal.VG); err != nil { // an invisible VG is not an empty one
		return now, err
	}
	selected, err := s.selection(ctx, goal)
	if err != nil {
		return now, err
	}
	if now.all, err = s.Engine.ManagedVolumes(ctx); err != nil {
		return now, err
	}
	var records []model.Volume
	for _, v := range now.all {
		twin := now.find(func(o model.Volume) bool { return o.CopyOf(v) && (o.Interim() || v.Interim()) })
		original := now.find(v.CopyOf)
		detour := (v.Interim() || twin.VG != "" || original.Interim()) && (goal.LV == "" || v.VG == goal.VG && strings.TrimSuffix(v.LV, model.InterimSuffix) == goal.LV)
		switch {
		case isRecord(v):
			if selected(v) {
				records = append(records, v)
			}
		// What a move to another VG has left is not for the removal of a LUN to delete.
		case (selected(v) && goal.PV == "" || detour) && now.replaced(v), (selected(original) || detour) && now.abandoned(v):
			now.Spent = append(now.Spent, v)
		case selected(v), detour && twin.Interim() && deps.CheckComplete(twin) == nil:
			now.Pending = append(now.Pending, v)
		case detour && v.Interim():
			now.interim = append(now.interim, v)
		}
	}
	now.Pending = append(now.Pending, records...)
	return now, nil
}

func (s Sequence) selection(ctx context.Context, goal Goal) (func(model.Volume) bool, error) {
	switch {
	case goal.LV != "":
		return func(v model.Volume) bool { return v.ID == goal.Compact && !v.Interim() }, nil
	case goal.PV == "":
		return func(v model.Volume) bool { return v.VG == goal.VG }, nil
	}
	pv, err := s.FindPV(ctx, goal.PV)
	if err != nil {
		return nil, err
	}
	names, err := s.LUNs.Residents(ctx, pv)
	return func(v model.Volume) bool { return v.VG == goal.VG && (v.Moving || slices.Contains(names, v.LV)) }, err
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
	return slices.ContainsFunc(s.all, func(o model.Volume) bool { return o.CopyOf(v) && deps.CheckComplete(o) == nil })
}

// copiedBy reports whether one of some steps has created the copy of a volume.
func (s Survey) copiedBy(steps []command.Child, name string) bool {
	v := s.find(func(v model.Volume) bool { return v.Name() == name })
	twin := s.find(func(o model.Volume) bool { return o.CopyOf(v) })
	return slices.ContainsFunc(steps, func(c command.Child) bool {
		return twin.HasTag(fmt.Sprint(model.TagCommand, c.Origin, "-", c.Sequence))
	})
}

func (s Survey) replaced(v model.Volume) bool {
	_, layer := v.HasTagOf(model.TagLayer)
	return v.HasTag(model.TagSuperseded) && !v.HasTag(model.TagShared) && !layer && s.Copied(v)
}

// abandoned reports whether a volume is a copy to which no guest can have switched. Its lock protects one in progress.
func (s Survey) abandoned(v model.Volume) bool {
	key, _ := v.HasTagOf(model.TagCommand)
	return v.HasTag(model.TagIncomplete+key) && !v.IncompleteByOther(key) && s.find(v.CopyOf).VG != "" &&
		!slices.ContainsFunc(s.all, func(o model.Volume) bool { return o.HasTag(model.TagPivot + key) })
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
			for _, req := range s.stepsFor(ctx, v, i >= len(s.Pending)) {
				if !yield(v.Name(), req) {
					return
				}
			}
		}
	}
}

// stepsFor returns the steps that move a volume or, first, what is based on it.
func (s Survey) stepsFor(ctx context.Context, v model.Volume, interim bool) (steps []api.CommandRequest) {
	content := storage.Volume{Volume: v}
	if !isRecord(v) {
		content = s.Engine.Describe(ctx, v, "")
	}
	if s.PV != "" && !interim && (!s.Copied(v) || s.replaced(v)) && (v.Moving || deps.PVMoveObstacle(content) == nil) {
		return append(steps, command.NewRequest(api.KindVolumePVMove, "", api.PVMoveArgs{Volume: v.Name(), PV: s.PV}))
	}
	a := api.RelocateArgs{Bandwidth: s.Bandwidth, Compact: s.LV != ""}
	switch {
	case interim:
		a.Volumes = around(s.interim, v)
	case s.ToVG != "" && v.VG == s.VG:
		a.FromVG, a.ToVG = s.VG, s.ToVG
	default:
		a.Volumes = around(slices.DeleteFunc(slices.Clone(s.Pending), func(o model.Volume) bool { return o.VG != v.VG }), v)
	}
	guests := Guests(content)
	for _, a.Guest = range guests {
		steps = append(steps, command.NewRequest(api.KindVolumeRelocate, "", a))
	}
	if a.Guest = ""; len(guests) == 0 {
		for _, a.Volume = range append(content.Overlays, v.Name()) {
			steps = append(steps, command.NewRequest(api.KindVolumeRelocate, "", a))
		}
	}
	return steps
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
		if u.Part == api.PartBacking || u.Part == api.PartDisk && u.Role == string(model.RoleWritable) && !v.Retired() {
			names = append(names, u.Guest)
		}
	}
	if len(names) == 0 && v.Records != nil && v.InSnapshots() {
		names = append(names, v.Records().Layer)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
