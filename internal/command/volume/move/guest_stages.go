package move

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/sequence"
)

// A staged move runs several commands in sequence, each of which any host can finish. There are three reasons for one.
//
// A migration that copies disks switches them inside QEMU, where no record can follow. A guest with automatic restart is
// therefore moved in two stages: first its disks, and then the guest. The second reason, a backing chain that includes a
// file, is described in guest_flatten.go. The third is --delete-source, which adds a volume.prune as the last stage.
//
// Steps:
//  1. Store the arguments of all stages as the plan (stagedPlan).
//  2. Submit each stage as a sub-command, once the previous one has succeeded (finishStages). Its idempotency key is
//     derived from the key of the command and the position of the stage.
//  3. Combine the results. A failure or cancellation ends the sequence, and does not undo the earlier stages.
//
// Commit point: none of its own. Each stage commits by its own protocol, and leaves a usable guest.
//
// After a crash: the next daemon repeats Finish, which finds the submitted stages by their keys and continues with the
// first unfinished one. If the host fails, the interrupted stage is recovered like any command of its type. No other host
// submits the remaining stages; it reports the command as failed.

// planStages plans the move of a guest with automatic restart in two stages. ok is false for any other guest, and if
// the move cannot be split, for example because this host cannot write the destination.
func (k guestMove) planStages(ctx context.Context, args api.GuestMoveArgs) (plan command.Plan, ok bool) {
	if !k.hasAutomaticRestart(args.Guest) {
		return command.Plan{}, false
	}

	diskStage := args
	diskStage.ToHost = ""
	diskStage.MaxDowntime = 0
	diskStage.AutoConverge = false
	hostStage := api.GuestMoveArgs{Guest: args.Guest, ToHost: args.ToHost, MigrationOptions: args.MigrationOptions}

	if args.ToVG != "" && len(args.Disks) > 0 {
		diskPlan, diskErr := k.Plan(ctx, diskStage)
		_, hostErr := k.Plan(ctx, hostStage)
		disks, isPlanned := diskPlan.Record.(movePlan)
		canMoveDisks := diskErr == nil && isPlanned && disks.liveObstacle == nil // a preview must choose as a submission does
		if canMoveDisks && hostErr == nil {
			return stagedPlan(guestMovePlan{Stages: []api.GuestMoveArgs{diskStage, hostStage}}, diskPlan.Volumes), true
		}
	}
	api.Warn(ctx, api.WarnState, "", "automatic restart does not cover the failure of a host while disks are copied to %s", args.ToHost)
	return command.Plan{}, false
}

// planWithDeletion plans a move, followed by the deletion of the volumes that it supersedes.
func (k guestMove) planWithDeletion(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	args.DeleteSource = false
	move, err := k.Plan(ctx, args)
	if err != nil {
		return command.Plan{}, err
	}
	plan := guestMovePlan{Stages: []api.GuestMoveArgs{args}}
	for _, v := range move.Volumes {
		switch {
		case v.Tier != api.TierFull:
		case filepath.IsAbs(v.Volume):
			api.Warn(ctx, api.WarnLeftover, "", "--delete-source keeps %s, because it is not a managed volume", v.Volume)
		default:
			plan.Prune = append(plan.Prune, v.Volume)
		}
	}
	staged := stagedPlan(plan, move.Volumes)
	staged.Targets = []command.Target{sourcesTarget(args.Guest)} // the first stage can be staged itself
	staged.Notes = append(move.Notes, "afterwards, the volumes that the move has superseded are deleted")
	staged.Remedies = move.Remedies
	staged.Stop = move.Stop
	return staged, nil
}

// sourcesTarget is the target of a move with --delete-source.
func sourcesTarget(guest string) command.Target {
	return command.GuestTarget("sources of "+guest, guest)
}

// precedesPrune reports whether the move that is being planned is a stage of one with --delete-source.
func (k guestMove) precedesPrune(ctx context.Context, guest string) bool {
	return command.IsPartOf(ctx, api.KindGuestMove) && k.Commands().WorksOn(ctx, sourcesTarget(guest).Volume)
}

// hasAutomaticRestart reports whether the guest with the given name or UUID is restarted after a failure.
func (k mover) hasAutomaticRestart(guest string) bool {
	entry, _ := k.Registry.Lookup(guest)
	return entry.Guest != nil && entry.Guest.HA != nil
}

// stagedPlan returns the command's plan for a staged move. Its target is not the guest itself, because the stages need that.
func stagedPlan(plan guestMovePlan, volumes []api.PlannedVolume) command.Plan {
	guest := plan.Stages[0].Guest
	targets := []command.Target{command.GuestTarget("move of "+guest, guest)}
	return command.Plan{Targets: targets, Record: plan, Volumes: volumes, Backend: true, Once: true}
}

// stageRequests returns the sub-commands of a staged move, in order.
func (p guestMovePlan) stageRequests() []api.CommandRequest {
	var requests []api.CommandRequest
	for _, args := range p.Stages {
		requests = append(requests, command.NewRequest(api.KindGuestMove, "", args))
	}
	for _, args := range p.Flatten {
		requests = append(requests, command.NewRequest(api.KindVolumeFlatten, "", args))
	}
	if len(p.Prune) > 0 {
		requests = append(requests, command.NewRequest(api.KindVolumePrune, "", api.PruneArgs{Volumes: p.Prune}))
	}
	return requests
}

func (k guestMove) stages() sequence.Runner { return sequence.Runner{Deps: k.Deps} }

// finishStages submits the next stage, or combines the results of all.
func (k guestMove) finishStages(ctx context.Context, r *guestMoveRun) error {
	plan := r.Plan
	done, _, err := k.stages().Steps(ctx, r.Command)
	if err != nil {
		return err
	}
	var texts []api.Text // of the stages that have succeeded
	var result api.MoveResult
	for _, stage := range done {
		if stage.Status != command.ChildDone {
			r.NoteAll(texts)
			return kind.FailedWith(stage.Lines()...)
		}
		texts = append(texts, stage.Lines()...)
		result = withStageResult(result, stage.Answer)
	}

	requests := plan.stageRequests()
	if len(done) == len(requests) {
		r.SetResult(result)
		return kind.DoneWith(texts...)
	}
	next := requests[len(done)]
	if r.Cancelled != "" {
		return stageFailed(r, texts, "it was cancelled before %s began", next.Kind)
	}
	if r.Rebooted && next.Kind == api.KindVolumePrune { // somebody may have come to rely on the sources since
		return stageFailed(r, texts, "%s was restarted, so the sources were kept; delete them with %s",
			k.Host, api.Advise("virtlvm volume prune"))
	}
	if next.Kind == api.KindVolumePrune && plan.Stages[0].ToHost == "" { // another host's storage may be invisible here
		if err := k.checkMoved(ctx, result.Disks); err != nil {
			return cmp.Or(ctx.Err(), stageFailed(r, texts, "the sources were kept, because %v", err))
		}
	}
	if err := k.stages().Submit(ctx, r.Command, done, next); err != nil {
		return cmp.Or(ctx.Err(), stageFailed(r, texts, "%v", err))
	}
	return sequence.StepRuns()
}

// checkMoved fails if a disk's new file cannot be read, or its new volume is missing. The prune knows of neither; it
// reads the volumes that it finds.
func (k guestMove) checkMoved(ctx context.Context, disks []api.MovedDisk) error {
	for _, disk := range disks {
		if err := k.checkImage(ctx, disk.To); err != nil {
			return fmt.Errorf("%s cannot be read: %w", disk.To, err)
		}
	}
	return nil
}

func (k guestMove) checkImage(ctx context.Context, name string) error {
	if !filepath.IsAbs(name) {
		_, err := k.Engine.Lookup(ctx, name)
		return err
	}
	file, err := k.Files.StatResolved(ctx, name)
	if err != nil {
		return err
	}
	const block = 4096
	_, err = k.Files.Read(ctx, file, 0, block)
	return err
}

// stageFailed ends the sequence. It also reports what the earlier stages have done.
func stageFailed(r *guestMoveRun, earlier []api.Text, format string, args ...any) error {
	r.NoteAll(earlier)
	return kind.Failed(format, args...)
}

// withStageResult adds the encoded result of a stage to that of the earlier ones. Its disks are appended, and its other
// fields replace theirs.
func withStageResult(result api.MoveResult, answer json.RawMessage) api.MoveResult {
	earlier := result.Disks
	result.Disks = nil
	_ = json.Unmarshal(answer, &result) //nolint:errcheck // each stage fills in its own fields
	result.Disks = append(earlier, result.Disks...)
	return result
}
