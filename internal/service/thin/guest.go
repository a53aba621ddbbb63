package thin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/engine/growth"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// resumePause separates the attempts to resume a guest whose volumes have not grown. Its ENOSPC then has another
// cause, such as a full storage array.
const resumePause = 30 * time.Second

// guest is the state of one worker. Only that worker's goroutine uses it.
type guest struct {
	*Monitor
	view                // at the start of the check
	current func() view // the latest
	images  []*image
	resumed time.Time // zero if a volume has grown since
	logged  string    // the last error
}

// check extends what is needed, sets the thresholds and resumes the guest. It returns the time until the next check.
// queries ends when another event arrives.
func (g *guest) check(ctx, queries context.Context, events []rpc.Allocation) time.Duration {
	defer task.Begin(ctx)()
	defer g.report()
	pause := idlePoll
	if g.track() {
		pause = busyPoll
	}
	if len(g.images) == 0 || g.arriving() {
		return pause
	}
	g.handle(ctx, events)
	err := g.observe(queries)
	for _, im := range g.images {
		switch {
		case queries.Err() != nil:
			return 0
		case !im.known:
		case !im.low():
			im.failed = nil
		case g.extend(ctx, im, 0):
			pause = 0 // the guest has continued to write
		}
		err = errors.Join(err, g.arm(queries, im))
		if im.recent() > 0 || im.failed != nil {
			pause = min(pause, busyPoll)
		}
	}
	if err = errors.Join(err, g.resume(ctx)); err != nil {
		pause = min(pause, busyPoll)
	}
	if queries.Err() == nil {
		g.logOnce(err)
	}
	return pause
}

// handle extends the volumes of threshold events without querying libvirt or LVM first.
func (g *guest) handle(ctx context.Context, events []rpc.Allocation) {
	var extra int64
	for _, a := range events {
		im := g.imageAt(a.Path)
		if im == nil || !im.known {
			continue
		}
		if g.savingMemory() { // no threshold can be set until all of it is written
			extra = im.memory
		}
		if im.record(time.Now(), a.End); im.low() {
			g.extend(ctx, im, extra)
		}
	}
}

func (g *guest) readFree(im *image) {
	if g.Free != nil {
		im.vgFree = g.Free(im.volume.VG)
	}
}

// extend reports whether the volume has grown.
func (g *guest) extend(ctx context.Context, im *image, extra int64) bool {
	g.readFree(im)
	began, target := time.Now(), im.target(extra)
	if im.failed = nil; target == im.size {
		if im.end > im.size {
			im.failed = fmt.Errorf("the image has exceeded its growth limit of %s; extend it with 'lvextend', "+
				"or shut down the guest and run 'qemu-img check' and %s",
				api.FormatSize(im.limit()), api.Advise("virtlvm volume compact %s", im.volume.Name()))
		}
		return false
	}
	if im.scratch() && g.Space != nil {
		g.scratch.Lock()
		defer g.scratch.Unlock()
		if target = g.withinBudget(ctx, im, target); target == im.size {
			return false
		}
	}
	size, err := g.Volumes.Extend(ctx, im.volume, target)
	if im.failed = err; err != nil {
		if im.scratch() && !g.PushesBackup() && api.KindOf(err) != api.KindBusy {
			g.abortBackup(ctx, im)
		}
		if errors.Is(err, growth.ErrDestination) && !im.sufficient() {
			g.abortMigration(ctx, im)
		}
		return false
	}
	im.size, im.free, g.resumed = size, im.free-(size-im.size), time.Time{}
	im.latency = max(time.Since(began), im.latency/2)
	return true
}

// withinBudget limits the next size of a scratch volume. It ends a backup for which not even a step is left.
func (g *guest) withinBudget(ctx context.Context, im *image, target int64) int64 {
	vg, err := g.Space(ctx, im.volume.VG) // other hosts have scratch volumes too
	room := vg.ScratchRoom() - vg.ScratchRoom()%max(vg.Extent, 1)
	if err == nil && room >= min(im.step, target-im.size) {
		return min(target, im.size+room)
	}
	if !g.PushesBackup() { // its volumes were created with room for the copies
		im.failed = cmp.Or(err, fmt.Errorf("the remaining space in %s is left to the guests' disks", im.volume.VG))
		g.abortBackup(ctx, im)
	}
	return im.size
}

// scratch reports whether an image is on the scratch volume of a backup or test.
func (im *image) scratch() bool { return strings.HasPrefix(im.volume.LV, model.ScratchPrefix) }

// abortBackup ends a backup whose scratch volume cannot grow, before a write of the guest fails.
func (g *guest) abortBackup(ctx context.Context, im *image) {
	if im.sufficient() || im.end == im.initial && im.end < im.size/2 || g.current().Job.Async != domain.JobBackup {
		return
	}
	if err := g.Libvirt.AbortJob(ctx, g.UUID); err != nil {
		im.failed = fmt.Errorf("%w; %w", im.failed, err)
		return
	}
	g.Health.Event(api.EventGuest, g.Name, fmt.Sprintf("the backup of guest %s was aborted because %s cannot grow: %v", g.Name, im.volume.Name(), im.failed))
}

func (g *guest) abortMigration(ctx context.Context, im *image) {
	if !g.current().migratingOut() {
		return
	}
	if err := g.AbortMigration(ctx, g.UUID); err != nil {
		im.failed = fmt.Errorf("%w; %w", im.failed, err)
		return
	}
	g.Health.Event("migration-aborted", g.Name, fmt.Sprintf("the migration of guest %s was aborted because %s is nearly full and %v", g.Name, im.volume.Name(), im.failed))
}

// arm sets the threshold, unless the image is already beyond it and every write would cause an event.
func (g *guest) arm(ctx context.Context, im *image) error {
	at := im.threshold()
	if !im.known || im.stats.Node == "" || im.stats.Threshold == at || im.end > at {
		return nil
	}
	return g.Libvirt.SetThreshold(ctx, g.UUID, im.stats.Node, at)
}

// resume resumes a guest that ran out of space, once the failed writes fit. libvirt does not allow it during a
// migration; the destination resumes the guest then.
func (g *guest) resume(ctx context.Context) error {
	if now := g.current(); !now.pausedByError() || now.migratingOut() || time.Since(g.resumed) < resumePause {
		return nil
	}
	ready := map[string]bool{}
	for _, im := range g.images {
		if im.stats.Node == "" {
			return nil
		}
		others, seen := ready[im.disk]
		ready[im.disk] = (others || !seen) && im.end <= im.size
	}
	resumed, err := g.Libvirt.ResumeAfterNoSpace(ctx, g.UUID, func(disk string) bool { return ready[disk] })
	if resumed {
		g.resumed = time.Now()
		g.Health.Event("resumed", g.Name, "guest "+g.Name+" was paused for lack of space and has been resumed; if this recurs, increase thin.min_step in virtlvm.toml")
	}
	return err
}

// topic contains the PID, so that a worker that ends late cannot clear the alarm of its successor.
func (g *guest) topic() string { return fmt.Sprint("extension ", g.UUID, " ", g.PID) }

// report raises or clears the alarm.
func (g *guest) report() {
	var causes []string
	for _, im := range g.images {
		if im.failed != nil && api.KindOf(im.failed) != api.KindBusy && !im.sufficient() {
			causes = append(causes, fmt.Sprintf("cannot extend %s: %v", im.volume.Name(), im.failed))
		}
	}
	if len(causes) == 0 {
		g.Health.Set(g.topic(), nil)
		return
	}
	t := alarm.LowSpace
	if g.current().pausedByError() {
		t = alarm.NoSpace
	}
	g.Health.Set(g.topic(), t.Raise(alarm.About{Guest: g.Name, UUID: g.UUID, Name: fmt.Sprint(g.PID), Detail: strings.Join(causes, "; ")}))
}

func (g *guest) logOnce(err error) {
	text := fmt.Sprint(err)
	if err != nil && text != g.logged {
		g.Log.Warn("cannot monitor the qcow2 volumes of a guest; retrying", "guest", g.Name, "err", err)
	}
	g.logged = text
}
