package evacuate

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/env"
)

// foresightTime bounds the previews of the steps, of which a large VG has hundreds.
const foresightTime = 20 * time.Second

// Explain adds the moves and deletions of a goal. A preview also shows the volumes whose steps would be refused.
func (s Sequence) Explain(ctx context.Context, d *command.Description, goal Goal) {
	d.AddVolumeTable()
	if command.IsSubmitted(ctx) {
		return
	}
	now, err := s.Survey(ctx, goal)
	if err != nil {
		tolerate.Warn(ctx, "check the steps", err)
		return
	}
	for volume, reason := range now.foreseeRefusals(ctx) {
		d.Obstruct(volume, reason)
	}
}

// foreseeRefusals returns why volumes will remain, by their names. It leaves out those that Describe already shows so.
func (s Survey) foreseeRefusals(ctx context.Context) map[string]string {
	rows, _ := s.Describe(ctx)
	steps := map[string][]api.CommandRequest{}
	for volume, step := range s.candidates(ctx) {
		stays := slices.ContainsFunc(rows, func(row api.PlannedVolume) bool { return row.Volume == volume && row.Tier == api.TierStays })
		if !stays {
			steps[volume] = append(steps[volume], step)
		}
	}
	refusals := s.preview(ctx, steps)

	// The deletion of an abandoned copy, and the end of a detour, free the names that other steps need.
	awaitsNames := len(s.interim) > 0 || slices.ContainsFunc(s.Spent, func(v model.Volume) bool { return s.abandoned(v) || s.isOnDetour(v) })
	reasons := map[string]string{}
	for _, v := range s.Engine.DescribeAll(ctx, s.Spent) {
		if refusal := refusals.ofVolume(v, steps[v.Name()]); refusal != nil && len(v.Overlays) == 0 {
			reasons[v.Name()] = "cannot be deleted: " + refusal.Error()
		}
	}
	for _, v := range s.Engine.DescribeAll(ctx, s.Pending) {
		if refusal := refusals.ofVolume(v, steps[v.Name()]); refusal != nil && !awaitsNames {
			reasons[v.Name()] = "cannot move: " + refusal.Error()
			continue
		}
		isCopied := len(steps[v.Name()]) > 0 && !s.needsPVMove(v)
		if refusal := outlivesCopy(v); refusal != nil && isCopied {
			reasons[v.Name()] = "it is copied, but the original cannot be deleted: " + refusal.Error()
		}
	}
	return reasons
}

// outlivesCopy predicts the refusal to delete an original that the definition in a snapshot names. A move does not change that definition.
func outlivesCopy(v storage.Volume) error {
	if v.Records == nil || v.Records().Snapshot == "" {
		return nil
	}
	records := v.Records()
	return api.Errorf(api.KindInUse, "it is in the definition that snapshot %s of guest %s restores; run %s", records.Snapshot,
		records.SnapshotGuest, api.Advise("virtlvm snapshot delete %s %s", records.SnapshotGuest, records.Snapshot))
}

// stepRefusals has the refusals of steps, by keyOf.
type stepRefusals map[string]error

func keyOf(step api.CommandRequest) string { return step.Kind + string(step.Args) }

// preview asks for the plan of each step once. An error that may pass by itself is no refusal.
func (s Survey) preview(ctx context.Context, byVolume map[string][]api.CommandRequest) stepRefusals {
	refusals := stepRefusals{}
	var distinct []api.CommandRequest
	for _, steps := range byVolume {
		for _, step := range steps {
			if _, isListed := refusals[keyOf(step)]; !isListed {
				refusals[keyOf(step)] = nil
				distinct = append(distinct, step)
			}
		}
	}

	limited, cancel := context.WithTimeout(ctx, foresightTime)
	defer cancel()
	errs := make([]error, len(distinct))
	env.Do(env.Few, len(distinct), func(i int) {
		if limited.Err() == nil {
			_, errs[i] = s.Commands().Preview(limited, distinct[i])
		}
	})
	tolerate.Warn(ctx, "check all steps in advance", limited.Err())

	lasting := []api.Kind{api.KindInUse, api.KindHeld, api.KindUnsupported, api.KindBadRequest}
	for i, err := range errs {
		if err != nil && slices.Contains(lasting, api.KindOf(err)) {
			refusals[keyOf(distinct[i])] = err
		}
	}
	return refusals
}

// ofVolume returns the refusal that keeps a volume where it is, or nil. Each of its guests must switch. Without guests, any step that is
// accepted may clear the way for the others.
func (r stepRefusals) ofVolume(v storage.Volume, steps []api.CommandRequest) error {
	var refused []error
	for _, step := range steps {
		if err := r[keyOf(step)]; err != nil {
			refused = append(refused, err)
		}
	}
	mayProgress := len(Guests(v)) == 0 && len(refused) < len(steps)
	if len(refused) == 0 || mayProgress {
		return nil
	}
	return refused[0]
}
