package move

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// A migration that copies disks switches them inside QEMU, where no record can follow. A guest with automatic restart is
// therefore moved in two stages, each of which any host can finish: first its disks, and then the guest.

// planStages returns such a plan, or none if the guest needs none or this host cannot write the destination.
func (k guestMove) planStages(ctx context.Context, args api.GuestMoveArgs) (plan command.Plan, _ error) {
	if e, _ := k.Registry.Lookup(args.Guest); e.Guest == nil || e.Guest.HA == nil {
		return plan, nil
	}
	disks, host := args, api.GuestMoveArgs{Guest: args.Guest, ToHost: args.ToHost, MigrationOptions: args.MigrationOptions}
	disks.ToHost, disks.MaxDowntime, disks.AutoConverge = "", 0, false
	if args.ToVG != "" && len(args.Disks) > 0 {
		first, err := k.Plan(ctx, disks)
		if _, refusal := k.Plan(ctx, host); err == nil && refusal == nil {
			return stagedPlan(guestMovePlan{Stages: []api.GuestMoveArgs{disks, host}}, first.Volumes)
		}
	}
	api.Warn(ctx, api.WarnState, "", "automatic restart does not cover the failure of a host while disks are copied to %s", args.ToHost)
	return plan, nil
}

// stagedPlan leaves the guest free, because it is the target of the stages.
func stagedPlan(plan guestMovePlan, volumes []api.PlannedVolume) (command.Plan, error) {
	guest := plan.Stages[0].Guest
	targets := []command.Target{deps.GuestTarget("move of "+guest, guest)}
	return command.Plan{Targets: targets, Record: plan, Volumes: volumes, Backend: true, Once: true}, nil
}

// finishStages submits the next stage, or combines the results of all.
func (k guestMove) finishStages(ctx context.Context, cmd command.Command, plan guestMovePlan) (command.Verdict, error) {
	var stages []api.CommandRequest
	for _, args := range plan.Stages {
		stages = append(stages, command.NewRequest(api.KindGuestMove, "", args))
	}
	for _, args := range plan.Flatten {
		stages = append(stages, command.NewRequest(api.KindVolumeFlatten, "", args))
	}
	var results []string
	var result api.MoveResult
	for i, stage := range stages {
		child, err := k.Commands().Children(cmd).Follow(ctx, cmd, fmt.Sprintf("command %s step %d", cmd.Key, i), stage)
		switch {
		case child.Status == command.ChildRunning, ctx.Err() != nil:
			return command.Verdict{Outcome: command.NotYet, Reason: "a step is running", Running: true}, nil
		case err != nil:
			return deps.NotDone("%s", strings.Join(append([]string{err.Error()}, results...), "; ")), nil
		case child.Status != command.ChildDone:
			return deps.NotDone("%s", strings.Join(append([]string{child.Result()}, results...), "; ")), nil
		}
		results = append(results, child.Result())
		moved := result.Disks
		result.Disks = nil
		_ = json.Unmarshal(child.Answer, &result) //nolint:errcheck // each stage fills in its own fields
		result.Disks = append(moved, result.Disks...)
	}
	return deps.WithResult(deps.Done("%s", strings.Join(results, "; ")), result)
}
