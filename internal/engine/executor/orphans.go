package executor

import (
	"context"
	"maps"
	"time"

	"virtlvm/internal/base/run"
)

// AwaitOrphans waits for LVM commands of an earlier daemon, because observations are unreliable while they run. One
// that exceeds its timeout marks its VG as stuck. only selects a VG, or all if empty.
func (ex *Executor) AwaitOrphans(ctx context.Context, only string) {
	open, err := ex.Journal.OpenCommands(ctx)
	if err != nil {
		ex.Log.Error("cannot read the commands of the previous daemon", "err", err)
		return
	}
	deadline := ex.Now().Add(ex.Settings().CommandTimeout)
	for _, c := range open {
		isSelected := only == "" || (len(c.Targets) > 0 && c.Targets[0].VG == only)
		if c.BootID != ex.BootID || !isSelected {
			continue
		}
		if c.PID == 0 { // the daemon may have died before it journalled the PID
			found := ex.Find(c.Argv)
			if len(found) == 0 {
				continue
			}
			c.PID, c.PIDStart = found[0].PID, found[0].Start
			// Without the PID, the command would be considered finished.
			if err := ex.Journal.Running(ctx, c.ID, c.PID, c.PIDStart); err != nil {
				ex.Log.Warn("cannot record the pid of a command of the previous daemon", "command_id", c.ID, "err", err)
			}
		}
		for ex.Alive(c.PID, c.PIDStart) && ex.Now().Before(deadline) {
			select {
			case <-ex.After(100 * time.Millisecond):
			case <-ctx.Done():
				return
			}
		}
		if ex.Alive(c.PID, c.PIDStart) && len(c.Targets) > 0 {
			ended := ex.pidDone(c.PID, c.PIDStart)
			ex.Queues.MarkStuck(c.Targets[0].VG, &run.TimeoutError{Argv: c.Argv, PID: c.PID, Done: ended}, ex.Now())
			ex.Activity.Begin(c.Targets)
			go func() {
				<-ended
				ex.Activity.End(c.Targets)
			}()
		}
	}
}

// pidDone returns a channel that is closed when an unrelated process exits.
func (ex *Executor) pidDone(pid int, start uint64) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		for ex.Alive(pid, start) {
			<-ex.After(time.Second)
		}
		close(done)
	}()
	return done
}

// Orphans returns the IDs of the unfinished journal rows that have no process and no owner. It returns none while a row
// is being opened.
func (ex *Executor) Orphans(ctx context.Context) (map[int64]bool, error) {
	open, err := ex.Journal.OpenCommands(ctx)
	if err != nil {
		return nil, err
	}
	left := map[int64]bool{}
	for _, c := range open {
		if c.BootID != ex.BootID || c.PID == 0 || !ex.Alive(c.PID, c.PIDStart) {
			left[c.ID] = true
		}
	}
	ex.mu.Lock()
	defer ex.mu.Unlock()
	if ex.beginning > 0 {
		return nil, nil //nolint:nilnil // the next pass retries
	}
	maps.DeleteFunc(left, func(id int64, _ bool) bool { return ex.own[id] })
	return left, nil
}
