package restore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/env"
)

func keyOf(c command.Command, task int) string { return fmt.Sprintf("command %s task %d", c.Key, task) }

// naming makes the warnings of a task name its guest instead of the UUID, once.
func (t task) naming(ctx context.Context) context.Context {
	return api.WithWarnings(ctx, func(w api.Warning) {
		text, byUUID := strings.CutPrefix(w.Message, t.UUID+": ")
		if byUUID && !strings.Contains(text, t.Guest) {
			text = t.Guest + ": " + text
		}
		api.Warn(ctx, w.Code, w.Host, "%s", text)
	})
}

// tally sorts the tasks by their state.
type tally struct {
	ready             []int // indexes
	open              int   // number of those that have not ended
	active            []command.Child
	restored, started []string          // guests
	failed            []string          // each with its reason
	lost              map[string]string // why the restore of a guest has failed
	progress          model.Progress
}

func (k restorer) tally(ctx context.Context, c command.Command, p plan) (t tally, _ error) {
	var previous command.ChildState // of the same guest; ChildRunning also for one that waits
	var lost bool                   // the guest's restore has failed
	holding := math.MinInt          // the highest priority that keeps lower ones from starting
	allocating := false             // an earlier task may still take space
	t.lost = map[string]string{}
	for i, task := range p.Tasks {
		if i == 0 || task.Guest != p.Tasks[i-1].Guest {
			previous, lost = command.ChildDone, false
		}
		child, err := k.Commands().Children(c).Find(task.naming(ctx), keyOf(c, i))
		if err != nil {
			return t, err
		}
		starts, reason := task.Request.Kind == api.KindGuestStart, child.Result()
		if refusal, refused := k.refused.Load(keyOf(c, i)); child.Status == command.ChildAbsent {
			switch child.Status = command.ChildFailed; {
			case refused:
				reason = fmt.Sprint(refusal)
			case lost || task.Follows && previous == command.ChildFailed: // that has been reported
			case c.Cancelled != "":
				reason = "it had not begun"
			case task.Queued && allocating:
				child.Status = command.ChildRunning
			default:
				if child.Status = command.ChildRunning; previous != command.ChildRunning && (!starts || task.Priority >= holding) {
					t.ready = append(t.ready, i)
				}
			}
		}
		t.add(task, child, reason)
		if starts && (child.Status == command.ChildRunning || k.Now().Sub(child.Finished) < time.Duration(task.Delay)*time.Second) {
			holding = max(holding, task.Priority)
		}
		previous = child.Status
		allocating = allocating || !starts && child.Status == command.ChildRunning
		lost = lost || task.Request.Kind == api.KindBackupRestore && child.Status != command.ChildRunning && child.Status != command.ChildDone
	}
	t.progress.Phase = fmt.Sprintf("guests restored: %d, started: %d", len(t.restored), len(t.started))
	return t, nil
}

// add counts a task. One that waits is running, but has no command yet.
func (t *tally) add(task task, child command.Child, reason string) {
	t.progress.Total += task.Bytes
	done := task.Bytes
	switch kind := task.Request.Kind; {
	case child.Status == command.ChildRunning:
		if t.open, done = t.open+1, 0; child.ID != 0 {
			t.active = append(t.active, child)
		}
		if sample := child.Progress; sample != nil && sample.Total > 0 {
			done = int64(float64(task.Bytes) * float64(sample.Done) / float64(sample.Total))
		}
	case child.Status != command.ChildDone:
		if kind == api.KindBackupRestore {
			t.lost[task.Guest] = reason
		}
		if reason != "" {
			t.failed = append(t.failed, fmt.Sprintf("%s of %s (%s)", kind, task.Guest, reason))
		}
	case kind == api.KindBackupRestore:
		t.restored = append(t.restored, task.Guest)
	case kind == api.KindGuestStart:
		t.started = append(t.started, task.Guest)
	}
	t.progress.Done += done
}

// Start implements deps.Command. Tend submits the commands.
func (restorer) Start(context.Context, command.Command, plan) error { return nil }

func (k restorer) Status(ctx context.Context, c command.Command, p plan) (command.Status, error) {
	t, err := k.tally(ctx, c, p)
	if t.open == 0 {
		return command.Status{Where: command.Ended}, err
	}
	return command.Status{Where: command.Running, Progress: t.progress}, err
}

// Tend implements command.Tender. It fills the free places, and repeats a cancellation that crossed a submission.
func (k restorer) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	if c.Cancelled != "" {
		return k.Cancel(ctx, c)
	}
	var p plan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	t, err := k.tally(ctx, c, p)
	if err != nil {
		return err
	}
	busy := map[string]int{}
	for _, child := range t.active {
		if child.Kind == api.KindBackupRestore {
			busy[child.Executor]++
		}
	}
	next := slices.DeleteFunc(t.ready, func(i int) bool {
		q := p.Tasks[i].Request
		if q.Kind == api.KindBackupRestore {
			busy[q.Executor]++
		}
		return q.Kind == api.KindBackupRestore && busy[q.Executor] > p.Parallel
	})
	env.Map(next, func(i int) error {
		_, err := k.Commands().Children(c).Ensure(p.Tasks[i].naming(ctx), keyOf(c, i), p.Tasks[i].Request)
		if err != nil && ctx.Err() == nil {
			k.refused.Store(keyOf(c, i), err)
		}
		return nil
	})
	return nil
}

func (k restorer) Cancel(ctx context.Context, c command.Command) error {
	var p plan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	t, err := k.tally(ctx, c, p)
	return errors.Join(err, k.Commands().Children(c).Cancel(ctx, t.active...))
}
