package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/backup/restore"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sequence"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// volumePrune implements volume.prune. It allocates nothing, so it works in a full VG.
//
// Steps:
//  1. Plan selects the leftovers that nothing needs, overlays first.
//  2. Finish submits a volume.delete for each. That repeats the checks, and refuses a volume that is no longer this leftover.
//
// Commit point: none of its own. Each deletion leaves everything else complete.
//
// After a crash: a restarted daemon continues. After a restart of the host, no further deletion begins, and the command
// can be repeated on any host.
type volumePrune struct{ sequence.Runner }

// prunePlan is the stored plan.
type prunePlan struct {
	Doomed []leftover      `json:"doomed,omitempty"`
	Kept   []api.KeptImage `json:"kept,omitempty"`
}

type leftover struct {
	Name string         `json:"name"` // "vg/lv"
	ID   model.VolumeID `json:"id"`
	Size int64          `json:"size"`
}

type pruneRun = kind.Run[prunePlan]

// declare has no Place, because each deletion selects its own host.
func (k volumePrune) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.PruneArgs, prunePlan]{
		Plan:    k.Plan,
		Explain: k.Explain,
		Work:    kind.Always(sequence.Work(k.Runner, k.finish)),
		Judge:   k.judge,
		Result:  func(_ context.Context, r *pruneRun) any { return r.Plan.result() },
	})
}

func (k volumePrune) Plan(ctx context.Context, args api.PruneArgs) (command.Plan, error) {
	all, err := k.Engine.ManagedVolumes(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	disks := model.DisksOf(all)
	selected, err := k.selectLeftovers(ctx, args, all, disks)
	if err != nil {
		return command.Plan{}, err
	}
	kept, err := k.reasonsToKeep(ctx, args, selected, disks)
	if err != nil {
		return command.Plan{}, err
	}

	var plan prunePlan
	var rows []api.PlannedVolume
	for _, v := range selected {
		row := api.PlannedVolume{Volume: v.Name(), Guest: k.guestOf(v), Tier: api.TierStays, Reason: kept[v.Name()]}
		if row.Reason != "" {
			plan.Kept = append(plan.Kept, api.KeptImage{Volume: v.Name(), Reason: row.Reason})
			rows = append(rows, row)
			continue
		}
		plan.Doomed = append(plan.Doomed, leftover{v.Name(), v.ID, v.Size})
		row.Tier = api.TierDelete
		row.Reason = v.LeftoverKind() + ", " + api.FormatSize(v.Size)
		rows = append(rows, row)
		if wasReplaced(v, disks) && args.Volumes == nil {
			k.warnOfReplaced(ctx, v)
		}
	}

	// The volumes themselves are the targets of the steps.
	target := command.GuestTarget("leftovers", cmp.Or(args.Guest, args.VG, "leftovers"))
	target.Shared = true
	return command.Plan{Targets: []command.Target{target}, Record: plan, Volumes: rows, Backend: true, Once: true}, nil
}

// wasReplaced reports whether a restore or its undo has superseded a volume. Release 0.6.0 did not tag it with a guest that no live
// host defined, so only the restored volume shows that.
func wasReplaced(v model.Volume, disks model.Disks) bool {
	if _, isTagged := v.HasTagOf(model.TagReplaced); isTagged {
		return true
	}
	isRestored := func(other model.Volume) bool { return other.ID != v.ID && len(other.TagsWith(model.TagRestored)) > 0 }
	return v.FormerGuest() == "" && slices.ContainsFunc(disks.Volumes(disks.Of(v).ID), isRestored)
}

// warnOfReplaced says what is lost with a disk that a restore or its undo has replaced.
func (k volumePrune) warnOfReplaced(ctx context.Context, v model.Volume) {
	isNeeded, err := restore.UndoNeeds(ctx, k.Deps, v)
	switch {
	case err != nil:
		api.Warn(ctx, api.WarnProtection, "", "cannot determine whether the undo of a restore needs %s: %v", v.Name(), err)
	case isNeeded:
		api.Warn(ctx, api.WarnProtection, "", "without %s, the restore that replaced it cannot be undone", v.Name())
	default:
		api.Warn(ctx, api.WarnProtection, "", "%s has all that its guest wrote until it was replaced, which no backup may have", v.Name())
	}
}

func (volumePrune) Explain(_ context.Context, d *command.Description, plan prunePlan) error {
	for _, v := range plan.Doomed {
		d.Lose(command.VolumeObject(v.Name, v.ID), "all its data").Detail = api.FormatSize(v.Size)
	}
	return nil
}

// selectLeftovers returns those that the request selects, each before its backing image.
func (k volumePrune) selectLeftovers(
	ctx context.Context, args api.PruneArgs, all []model.Volume, disks model.Disks,
) ([]model.Volume, error) {
	if args.Volumes != nil && len(args.Volumes) == 0 {
		return nil, refuse.BadRequest("the list of volumes is empty; to prune all leftovers, omit it")
	}
	if args.VG != "" {
		if _, err := k.Engine.Space(ctx, args.VG); err != nil { // an invisible VG is not one without leftovers
			return nil, err
		}
	}
	var uuid string
	if args.Guest != "" {
		guest, err := k.Lookup().Resolve(ctx, args.Guest)
		if err != nil {
			return nil, err
		}
		uuid = guest.UUID
	}

	var selected []model.Volume
	for _, v := range all {
		isInVG := args.VG == "" || v.VG == args.VG
		isOfGuest := args.Guest == "" || v.Leftover(uuid) != ""
		isNamed := args.Volumes == nil || slices.Contains(args.Volumes, v.Name())
		isRequested := isInVG && isOfGuest && isNamed
		isLeftover := v.LeftoverKind() != "" && !isLinkedTemplate(v, all)
		isReported := args.Volumes != nil || isLeftover
		if isRequested && isReported {
			selected = append(selected, v)
		}
	}
	slices.SortFunc(selected, func(a, b model.Volume) int {
		return cmp.Or(cmp.Compare(disks.Depth(b), disks.Depth(a)), cmp.Compare(a.Name(), b.Name()))
	})
	return selected, nil
}

// isLinkedTemplate reports whether a volume is a former template with an overlay that is no leftover itself. That can last for years.
func isLinkedTemplate(v model.Volume, all []model.Volume) bool {
	return v.FormerTemplate() && slices.ContainsFunc(all, func(above model.Volume) bool {
		return above.HasTag(model.TagBacking+v.ID.LV) && above.LeftoverKind() == ""
	})
}

// reasonsToKeep returns why leftovers must stay, by name.
func (k volumePrune) reasonsToKeep(
	ctx context.Context, args api.PruneArgs, selected []model.Volume, disks model.Disks,
) (map[string]string, error) {
	kept := map[string]string{}
	isKept := func(v model.Volume) bool { return kept[v.Name()] != "" }
	for _, v := range selected {
		kept[v.Name()] = reasonToKeep(args, v, disks)
	}
	candidates := slices.DeleteFunc(slices.Clone(selected), isKept)
	if args.Volumes == nil && len(candidates) > 0 { // a caller that names them wants to hear of a lock as a failure
		if err := k.keepLocked(ctx, candidates, kept); err != nil {
			return nil, err
		}
	}

	needed, err := k.neededBesideSilence(ctx, slices.DeleteFunc(candidates, isKept))
	for name, why := range needed {
		kept[name] = "it " + why
	}
	return kept, err
}

// reasonToKeep judges a leftover by its tags.
func reasonToKeep(args api.PruneArgs, v model.Volume, disks model.Disks) string {
	if v.LeftoverKind() == "" {
		return "it is not a leftover, because something else has it"
	}
	if why := disks.Undecided(v); why != "" {
		return why
	}
	if args.Volumes != nil { // the caller knows where the data is
		return ""
	}
	if why := disks.Irreplaceable(v); why != "" {
		return fmt.Sprintf("%s; to delete it anyway, run %s", why, api.Advise("virtlvm volume delete %s", v.Name()))
	}
	return ""
}

// keepLocked adds the reasons to keep the volumes that are in use.
func (k volumePrune) keepLocked(ctx context.Context, vols []model.Volume, kept map[string]string) error {
	refusals, err := k.Engine.FreeEach(ctx, activation.Owner{}.ID(), vols, model.RoleWritable)
	if err != nil {
		return err
	}
	for _, v := range vols {
		refusal := k.Locking().UnlessRetained(ctx, v, refusals[v.ID])
		if refusal == nil {
			continue
		}
		if cause := api.KindOf(refusal); cause != api.KindHeld && cause != api.KindInUse {
			return refusal
		}
		kept[v.Name()] = refusal.Error()
	}
	return nil
}

// guestOf returns the name of the guest that has left a volume, if this host knows it.
func (k volumePrune) guestOf(v model.Volume) string {
	uuid := v.FormerGuest()
	if uuid == "" {
		return ""
	}
	if dom, _ := k.Local().Definition("", uuid); dom != nil { //nolint:errcheck // it is only shown
		return dom.Name
	}
	return ""
}

func (k volumePrune) finish(ctx context.Context, r *pruneRun) error {
	steps, _, err := k.Steps(ctx, r.Command)
	if err != nil {
		return err
	}

	// A refused deletion is tried again after each step, because only its header may show that a volume is an overlay.
	var failures []api.Text
	for _, v := range r.Plan.Doomed {
		i := slices.IndexFunc(steps, func(step command.Child) bool { return step.Subject() == v.Name })
		if i >= 0 {
			if steps[i].Status != command.ChildDone {
				failures = append(failures, whyNotDeleted(v.Name, steps[i]))
			}
			continue
		}
		if why := k.Halted(r.Command); why != "" {
			return kind.Failed("not all leftovers were deleted: %s; repeat the command", why)
		}
		deletion := command.NewRequest(api.KindVolumeDelete, "", api.DeleteArgs{Volume: v.Name, Leftover: v.ID.LV})
		err := k.Submit(ctx, r.Command, steps, deletion)
		if err == nil {
			return sequence.StepRuns()
		}
		if !inventory.IsGone(err) {
			failures = append(failures, api.Textf("%v", err))
		}
	}
	if len(failures) > 0 {
		if ctx.Err() != nil { // the refusals prove nothing
			return ctx.Err()
		}
		const mostNamed = 5
		named := command.JoinTexts(failures[:min(len(failures), mostNamed)], "; also, ")
		return kind.Failed("cannot delete %d of %d leftovers: %s", len(failures), len(r.Plan.Doomed), named)
	}
	return pruned(r)
}

// whyNotDeleted explains a deletion that has not succeeded.
func whyNotDeleted(volume string, deletion command.Child) api.Text {
	if why := deletion.Text(); why.Message != "" {
		return why
	}
	return api.Textf("the deletion of %s has not ended", volume)
}

// pruned ends a command whose leftovers are gone.
func pruned(r *pruneRun) error {
	for _, kept := range r.Plan.Kept {
		r.Note("kept %s (%s)", kept.Volume, kept.Reason)
	}
	result := r.Plan.result()
	if len(result.Deleted) == 0 {
		return kind.Done("there is no leftover to delete")
	}
	return kind.Done("freed %s by deleting %s", api.FormatSize(result.Freed), strings.Join(result.Deleted, ", "))
}

func (p prunePlan) result() api.PruneResult {
	result := api.PruneResult{Kept: p.Kept}
	for _, v := range p.Doomed {
		result.Deleted = append(result.Deleted, v.Name)
		result.Freed += v.Size
	}
	return result
}

// judge takes the command for a success if all its volumes are gone.
func (k volumePrune) judge(ctx context.Context, r *pruneRun) error {
	failed := kind.Failed("%s became unavailable, so some leftovers may remain; repeat the command", r.Executor)
	if !r.IsPlanned {
		return failed
	}
	for _, doomed := range r.Plan.Doomed {
		v, err := k.Engine.Lookup(ctx, doomed.Name)
		if err != nil && !inventory.IsGone(err) {
			return err
		}
		if v.ID == doomed.ID {
			return failed
		}
	}
	return pruned(r)
}
