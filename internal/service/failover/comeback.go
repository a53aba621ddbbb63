package failover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/command"
)

// A host tries to take its guests back so often. The pause doubles after each attempt.
const (
	returnAttempts   = 6
	firstReturnPause = 15 * time.Second
)

// TakeBack migrates back the guests that this host has sent away at its last shutdown.
func (h Local) TakeBack(ctx context.Context) {
	for attempt := 0; h.awaitsReturn(); {
		pause := idlePause
		switch status := h.restore(ctx, attempt); {
		case status == command.ChildDone, status == command.ChildFailed && attempt+1 == returnAttempts:
			h.settleReturn()
			return
		case status == command.ChildFailed:
			attempt, pause = attempt+1, firstReturnPause<<attempt
		}
		select {
		case <-h.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (h Local) awaitsReturn() bool {
	mark, err := h.Ports().Placement.Mark.Read()
	return err == nil && mark.Return != "" && mark.Return != h.BootID && mark.Drained.IsZero()
}

// restore returns the state of an attempt. It waits for the lockspaces, without which no guest can arrive.
func (h Local) restore(ctx context.Context, attempt int) command.ChildState {
	defer task.Begin(ctx)()
	if live, err := h.Ports().Engine.LiveHosts(ctx); err != nil || !slices.Contains(live, h.Host) || len(live) < 2 {
		return command.ChildAbsent
	}
	req := command.NewRequest(api.KindHostRestore, h.Host, api.HostRestoreArgs{Host: h.Host})
	child, err := h.Commands("return after a shutdown").Ensure(ctx, fmt.Sprintf("return %s %d", h.BootID, attempt), req)
	if err != nil || child.Status == command.ChildUnknown || child.Status == command.ChildFailed && child.Cancelled == "" {
		h.Log.Warn("cannot take back the guests that left at the last shutdown", "err", err, "result", child.Result())
		return command.ChildFailed
	}
	if child.Status == command.ChildFailed { // an administrator has cancelled it
		return command.ChildDone
	}
	return child.Status
}

// settleReturn leaves the guests that have not returned to 'host restore'.
func (h Local) settleReturn() {
	file := h.Ports().Placement.Mark
	mark, err := file.Read()
	if err == nil && mark.Return != h.BootID { // otherwise it is shutting down again
		mark.Return = ""
		err = file.Write(mark)
	}
	if err != nil {
		h.Log.Warn("cannot note the return of the guests", "err", err)
	}
}
