package host

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// A guest cannot migrate while a command copies its disks. At a shutdown, that copy would fail anyway when the guest stops with
// its host, so the drain cancels it as an administrator would. Each of these commands then leaves the guest on intact disks.

// copyEndTime is how long a drain waits for the cancelled copies before it migrates the other guests.
const copyEndTime = 30 * time.Second

const cancelledForShutdown = "the host is shutting down, and the guest must migrate"

// hasForeignJob reports whether virsh or another tool runs a block job or a backup on a guest.
func hasForeignJob(g running.Guest, commands []command.Command) bool {
	hasJob := g.BlockJobs || g.Job.Async == domain.JobBackup
	hasCommand := slices.ContainsFunc(commands, func(c command.Command) bool { return command.TargetsGuest(c, g.UUID) })
	return hasJob && !hasCommand && g.Job.Async != running.JobOut
}

// abortForeignJobs leaves the guest on its present images.
func (k drain) abortForeignJobs(ctx context.Context, g running.Guest) {
	if !hasForeignJob(g, k.Commands().Executing(ctx)) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, copyEndTime)
	defer cancel()
	if err := k.abortJobs(ctx, g); err != nil {
		tolerate.Warn(ctx, "abort the jobs of guest "+g.Name, err)
		return
	}
	api.Warn(ctx, api.WarnOther, k.Host, "aborted the libvirt job of guest %s, so that the guest can migrate; repeat it later", g.Name)
	tolerate.Log(ctx, "release the images of an aborted job", k.Engine.SyncHolds(ctx, g.UUID))
}

func (k drain) abortJobs(ctx context.Context, g running.Guest) error {
	if g.Job.Async == domain.JobBackup {
		return k.Virt.AbortJob(ctx, g.UUID)
	}
	dom, err := domain.ParseStatus(g.XML)
	if err != nil {
		return err
	}
	for _, disk := range dom.Disks {
		hasJob := disk.Job.Type != "" || disk.Mirror != nil
		if !hasJob || disk.MirrorPivoting {
			continue
		}
		if err := k.Virt.AbortBlockJob(ctx, g.UUID, disk.Target); err != nil {
			return err
		}
	}
	return nil
}

// copies are the deps.Type.Obstacles of a drain.
type copies struct{ drain }

// obstructedGuests returns the guests whose copies give way to a request. There are none unless this host is shutting down.
func (k copies) obstructedGuests(ctx context.Context, encoded json.RawMessage) []running.Guest {
	var args api.DrainArgs
	if kind.DecodeArgs(encoded, &args) != nil {
		return nil
	}
	isOwnShutdown := args.Shutdown && args.Host == k.Host && k.GoingDown()
	if !isOwnShutdown {
		return nil
	}
	return k.heldByCopies(ctx)
}

// IsObstructed implements command.Preempter.
func (k copies) IsObstructed(ctx context.Context, args json.RawMessage) bool {
	return len(k.obstructedGuests(ctx, args)) > 0
}

// Preempt implements command.Preempter.
func (k copies) Preempt(ctx context.Context, args json.RawMessage) {
	guests := k.obstructedGuests(ctx, args)
	if len(guests) == 0 || !k.othersStayUp(ctx) {
		return
	}

	var cancelled []command.Command
	for _, g := range guests {
		copiesGuest := func(c command.Command) bool { return command.CopiesDisksOf(c, g.UUID) }
		selected := k.Commands().CancelSelected(ctx, cancelledForShutdown, copiesGuest)
		for _, c := range selected {
			api.Warn(ctx, api.WarnOther, k.Host, "cancelled command %d (%s) of guest %s, so that the guest can migrate; repeat it later",
				c.ID, c.Kind, g.Name)
		}
		cancelled = append(cancelled, selected...)
		if len(selected) == 0 {
			k.abortForeignJobs(ctx, g)
		}
	}

	defer view.Refresh(ctx)
	waiting, cancel := context.WithTimeout(ctx, copyEndTime)
	defer cancel()
	for _, c := range cancelled {
		k.Commands().AwaitEnd(waiting, c.ID)
	}
}

// heldByCopies returns the guests that have a copy, and no device that prevents their migration anyway.
func (k drain) heldByCopies(ctx context.Context) (guests []running.Guest) {
	now, err := k.Guests.Observe()
	tolerate.Log(ctx, "observe the guests", err) // the plan reports it
	commands := k.Commands().Executing(ctx)
	for uuid, g := range now.ByUUID {
		copiesGuest := func(c command.Command) bool { return command.CopiesDisksOf(c, uuid) }
		hasCopy := hasForeignJob(g, commands) || slices.ContainsFunc(commands, copiesGuest)
		if !hasCopy || g.Alive != running.Alive {
			continue
		}
		if dom, err := domain.ParseStatus(g.XML); err == nil && len(dom.MigrationBlockers) == 0 {
			guests = append(guests, g)
		}
	}
	return guests
}

// othersStayUp reports whether any host may take guests. One that does not answer may do so in a moment.
func (k drain) othersStayUp(ctx context.Context) bool {
	loads, silent := locate.Loads(ctx, k.Deps)
	delete(silent, k.Host)
	return len(silent) > 0 || slices.ContainsFunc(loads, func(l placement.Load) bool { return l.Host != k.Host && !l.Drained })
}

// endingCopies describes the cancelled copies that are still cleaning up, by the UUID of their guest.
func (k drain) endingCopies(ctx context.Context, guests map[string]string) map[string]string {
	reasons := map[string]string{}
	for _, c := range k.Commands().Executing(ctx) {
		for _, uuid := range guests {
			if c.Cancelled != "" && command.CopiesDisksOf(c, uuid) {
				reasons[uuid] = fmt.Sprintf("command %d (%s) was cancelled, and has not ended yet", c.ID, c.Kind)
			}
		}
	}
	return reasons
}
