package volume

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

func (k volumeResize) Finish(ctx context.Context, cmd command.Command, plan resizePlan, status command.Status) (command.Verdict, error) {
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if err != nil && !deps.IsNotFound(err) {
		return command.Verdict{}, err
	}

	var summary string
	failure := err // a missing volume fails the command
	if failure == nil {
		summary, failure = k.run(ctx, cmd, &plan, volume, status.Began)
	}
	if deps.OutcomeUnknown(ctx, failure) {
		return command.Verdict{}, failure
	}

	if plan.Retained {
		k.Engine.RetainVolume(ctx, activation.Work{Key: cmd.Key}, volume)
	}
	heldNote, err := deps.ReleaseHolds(ctx, k.Engine, cmd.Key)
	if err != nil {
		return command.Verdict{}, err
	}

	if failure != nil {
		prefix := "cannot resize " + plan.Volume + ": "
		reason := strings.TrimPrefix(failure.Error(), prefix)
		return deps.NotDone("%s%s%s%s", prefix, reason, k.extendedNote(ctx, plan), heldNote), nil
	}
	if plan.Format == deps.FormatQcow2 {
		k.FitCache(ctx, cmd.Key, plan.Volume)
	}
	return deps.WithResult(deps.Done("%s%s", summary, heldNote), k.Result(ctx, cmd, plan))
}

// extendedNote returns a note if a failed command has extended the volume, but not its image or its guest's disk.
func (k volumeResize) extendedNote(ctx context.Context, plan resizePlan) string {
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if err != nil || volume.ID != plan.ID {
		return ""
	}
	if plan.Shrink || plan.Provisional || volume.Size == plan.Old {
		return ""
	}
	return fmt.Sprintf("; the volume itself was extended to %s, and its data is intact: "+
		"correct the cause, then repeat the command with --size %dB", api.FormatSize(volume.Size), plan.Size)
}

// summary describes a resize that has succeeded. user is nil if no guest runs with the volume.
func (p resizePlan) summary(user *deps.User, volumeSize int64) string {
	text := fmt.Sprintf("resized %s to %s", p.Volume, api.FormatSize(volumeSize))
	if p.Format == deps.FormatQcow2 {
		diskSize := deps.RoundUp(p.Size, deps.Sector)
		text = fmt.Sprintf("resized the disk on %s to %s (the volume has %s)", p.Volume, api.FormatSize(diskSize), api.FormatSize(volumeSize))
	}
	if user != nil {
		text += fmt.Sprintf("; guest %s sees the new size on disk %s", user.Guest, user.Target)
	}
	return text
}

// Investigate implements deps.Command. Every host sees the size of the volume, which decides the outcome for a raw
// disk but not for an image.
func (k volumeResize) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	var plan resizePlan
	if err := deps.DecodePlanOrArgs(cmd, &plan, &plan.ResizeArgs); err != nil {
		return command.Verdict{}, err
	}
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if err != nil && !deps.IsNotFound(err) {
		return command.Verdict{}, err
	}
	replaced := len(cmd.Plan) > 0 && volume.ID != plan.ID
	if deps.IsNotFound(err) || replaced {
		return deps.NotDone("cannot resize %s: it was removed or replaced", plan.Volume), nil
	}
	if plan.Add || plan.Subtract { // only the plan has the absolute size
		return deps.NeverAcknowledged(cmd, volume.Name()), nil
	}

	plan.Format = cmp.Or(plan.Format, volume.Format())
	if len(cmd.Plan) == 0 {
		return k.judgeByArgs(ctx, cmd, plan, volume)
	}
	extent, _, err := k.Engine.ExtentSize(ctx, volume.VG)
	if err != nil {
		return command.Verdict{}, err
	}
	room, err := k.Sizer().VolumeSize(ctx, plan.Format, plan.Size, extent)
	if err != nil {
		return command.Verdict{}, err
	}
	plan.Room = cmp.Or(plan.Room, room)
	return k.judgeBySize(ctx, cmd, plan, volume, plan.Format == deps.FormatQcow2), nil
}

// judgeByArgs judges a command whose executor never replied, so that the plan has only the arguments. The space that an
// image needs is then unknown, except that it is no less than its disk unless the volume is thin.
func (k volumeResize) judgeByArgs(ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume) (command.Verdict, error) {
	extent, _, err := k.Engine.ExtentSize(ctx, volume.VG)
	if err != nil {
		return command.Verdict{}, err
	}
	if !volume.Thin() {
		plan.Room = deps.RoundUp(plan.Size, extent)
	}
	return k.judgeBySize(ctx, cmd, plan, volume, !k.isPlainRaw(ctx, volume, plan.Format)), nil
}

// isPlainRaw reports whether the disk is known to be the whole volume. Only the unavailable executor may have a definition
// that declares the format, so an undeclared volume counts as raw only if it has no qcow2 header.
func (k volumeResize) isPlainRaw(ctx context.Context, volume model.Volume, format string) bool {
	content := k.Engine.Describe(ctx, volume, format)
	if content.FormatErr != nil || content.Image.Format != deps.FormatRaw || content.Image.Encrypted() {
		return false
	}
	return content.Declared || lacksQcow2Header(ctx, k.Deps, volume)
}

// judgeBySize judges a command whose executor is unavailable by the size and the tags of the planned volume. isImage is set
// if the volume's size does not show that of the disk.
func (k volumeResize) judgeBySize(
	ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume, isImage bool,
) command.Verdict {
	name := volume.Name()
	size := api.FormatSize(volume.Size)
	zeroing := volume.HasTag(model.TagIncomplete + cmd.Key)
	if !isImage && volume.Size == plan.Room && !zeroing {
		return deps.Done("resized %s to %s", name, size)
	}

	// The executor may be alive and have lost only its journal.
	if err := k.LeftByExecutor(ctx, cmd, volume); err != nil {
		return deps.NotYet("the command may still be running: %v", err)
	}
	if zeroing {
		return deps.NotDone("cannot resize %s: %s went down while the added space was being zeroed; the guest's data is intact, "+
			"and 'virtlvm guest start GUEST' starts it with the old size; or repeat the command",
			name, cmd.Executor)
	}

	notExtended := !plan.Shrink && volume.Size < plan.Room // the volume grows before its image
	if !isImage || notExtended {
		return deps.NotDone("cannot resize %s: its size is still %s, and %s is unavailable", name, size, cmd.Executor)
	}
	return deps.NotYet("%s is unavailable, and the virtual size of the image on %s (%s allocated) cannot be determined; "+
		"check it, then run 'virtlvm command resolve ID'", cmd.Executor, name, size)
}

func (volumeResize) Result(_ context.Context, _ command.Command, plan resizePlan) any {
	volume := model.Volume{ID: plan.ID, Size: plan.Room}
	if plan.Format == deps.FormatQcow2 { // its volume never shrinks
		volume.Size = max(plan.Room, plan.Old)
	}
	return deps.VolumeResult(plan.Volume, volume, plan.Format, plan.Size)
}
