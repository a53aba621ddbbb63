package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/inventory"
)

const (
	pollInterval = 500 * time.Millisecond
	// patience bounds the wait for the guest or for its volume.
	patience = 3 * time.Minute
	// cleanUpTimeout allows for the expiry of the locks of a host that has failed with the guest.
	cleanUpTimeout = 10 * time.Minute
	// stepTimeout bounds every step, including the clean-up.
	stepTimeout = 15 * time.Minute
)

var errCancelled = errors.New("it was cancelled")

// skipped is the error of a step that does not apply.
type skipped string

func (s skipped) Error() string { return string(s) }

// trial is one run of the self-test.
type trial struct {
	deps.Deps
	plan
	c      command.Command
	result stored

	children int // the number of sub-commands so far
	created  api.NewGuestResult
	size     int64  // of the new volume
	host     string // where the guest runs
	// The guest has completed at least earlier+current writes: on its previous hosts, and on the present one.
	earlier, current int
	// atSnapshot and atBackup bound the writes that each must contain.
	atSnapshot, atBackup bounds
}

type bounds struct{ least, most int }

// step runs and records a step, unless the daemon is stopping. It reports whether the test can go on.
func (t *trial) step(ctx context.Context, name string, do func(context.Context) (string, error)) bool {
	began := t.Now()
	quiet := api.WithWarnings(ctx, func(api.Warning) {}) // they concern a guest that will not stay
	detail, err := bounded(view.New(quiet), do)
	if ctx.Err() != nil {
		return false
	}
	s := api.SelftestStep{Name: name, State: api.CheckPass, Detail: detail, Seconds: t.Now().Sub(began).Round(time.Millisecond).Seconds()}
	if _, skip := errors.AsType[skipped](err); skip {
		s.State = api.CheckSkip
		s.Detail = err.Error()
	} else if err != nil {
		s.State = api.CheckFail
		s.Detail = api.OneLine(err.Error())
	}
	t.result.Steps = append(t.result.Steps, s)
	t.store(ctx)
	return s.State != api.CheckFail
}

// bounded fails a step after stepTimeout. The clean-up cancels the sub-command that it leaves running.
func bounded(ctx context.Context, do func(context.Context) (string, error)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	detail, err := do(ctx)
	if ctx.Err() != nil {
		return "", errors.Join(fmt.Errorf("it has not ended within %s", stepTimeout), err)
	}
	return detail, err
}

func (t *trial) finish(ctx context.Context) {
	if ctx.Err() == nil {
		t.result.Finished = t.Now()
		t.result.Passed = t.failure() == nil
		t.store(ctx)
	}
}

func (t *trial) store(ctx context.Context) {
	if err := t.result.save(t.Deps); err != nil {
		api.Warn(ctx, api.WarnOther, "", "cannot store the result: %v", err)
	}
}

// failure describes the steps that have failed.
func (t *trial) failure() (all error) {
	for _, s := range t.result.Steps {
		if s.State == api.CheckFail {
			all = errors.Join(all, fmt.Errorf("step '%s': %s", s.Name, s.Detail))
		}
	}
	return all
}

func (t *trial) checkCancelled(ctx context.Context) error {
	if now, err := t.Commands().View(ctx, t.c.ID, false); err == nil && now.Cancelled != "" {
		return errCancelled
	}
	return ctx.Err()
}

// await polls until done returns true or an error.
func (t *trial) await(ctx context.Context, failure string, done func(context.Context) (bool, error)) error {
	for deadline := t.Now().Add(patience); t.Now().Before(deadline); wait.Sleep(ctx, pollInterval) {
		if err := t.checkCancelled(ctx); err != nil {
			return err
		}
		if ok, err := done(view.New(ctx)); ok || err != nil {
			return err
		}
	}
	return fmt.Errorf("%s within %s", failure, patience)
}

func (t *trial) childKey(n int) string { return fmt.Sprintf("command %s step %d", t.c.Key, n) }

// submit runs a sub-command to its end, and passes a cancellation on.
func (t *trial) submit(ctx context.Context, kind, executor string, args any) (command.Child, error) {
	if err := t.checkCancelled(ctx); err != nil {
		return command.Child{}, err
	}
	t.children++
	child, err := t.Commands().Children(t.c).Ensure(view.New(ctx), t.childKey(t.children), command.NewRequest(kind, executor, args))
	if err != nil {
		return child, err
	}
	child, err = t.awaitChild(ctx, child, func() bool { return t.checkCancelled(ctx) != nil })
	if err != nil && ctx.Err() == nil {
		err = cmp.Or(t.checkCancelled(ctx), err)
	}
	return child, err
}

// awaitChild waits for the end of a sub-command.
func (t *trial) awaitChild(ctx context.Context, child command.Child, cancelled func() bool) (_ command.Child, err error) {
	for children := t.Commands().Children(t.c); err == nil && child.Status == command.ChildRunning; {
		if cancelled() {
			tolerate.Log(ctx, "cancel a command", children.Cancel(ctx, child)) // it is repeated
		}
		child, err = children.Await(ctx, child, time.Second)
	}
	if ctx.Err() != nil && child.Status == command.ChildRunning {
		return child, api.Errorf(api.KindInternal, "command %d (%s) is still running; see %s",
			child.ID, child.Kind, api.Advise("virtlvm command show %d", child.ID))
	}
	if err == nil && child.Status != command.ChildDone {
		err = command.ErrorOf(child.Text())
	}
	return child, err
}

// cleanUp removes the guest with its volumes, and the files.
func (t *trial) cleanUp(ctx context.Context) (string, error) {
	for n := 1; ; n++ { // a timeout or an earlier daemon may have left a sub-command running
		child, err := t.Commands().Children(t.c).Find(ctx, t.childKey(n))
		if n == 1 && err == nil && child.Status == command.ChildAbsent { // no guest was created
			return "", os.RemoveAll(t.Dirs.Selftest)
		}
		if err != nil || child.Status == command.ChildAbsent {
			break
		}
		child, err = t.awaitChild(ctx, child, func() bool { return true })
		if child.Status == command.ChildRunning {
			return "", fmt.Errorf("guest %s may remain: %w; when that has ended, %s", t.Guest, err, removal(t.Guest))
		}
	}
	err := t.removeGuest(ctx)
	deadline := t.Now().Add(cleanUpTimeout)
	for err != nil && ctx.Err() == nil && t.Now().Before(deadline) {
		wait.Sleep(ctx, 5*time.Second)
		err = t.removeGuest(ctx)
	}
	if err != nil {
		err = fmt.Errorf("guest %s remains: %w; %s", t.Guest, err, removal(t.Guest))
	}
	return "", errors.Join(err, os.RemoveAll(t.Dirs.Selftest))
}

func (t *trial) removeGuest(ctx context.Context) error {
	if err := t.Engine.ReleaseHolds(ctx, t.c.Key); err != nil { // of an unfinished barResume
		return err
	}
	run := func(kind string, args any) error {
		key := fmt.Sprintf("command %s %s %d", t.c.Key, kind, t.Now().UnixNano())
		child, err := t.Commands().Children(t.c).Ensure(view.New(ctx), key, command.NewRequest(kind, "", args))
		if err != nil {
			return err
		}
		_, err = t.awaitChild(ctx, child, func() bool { return false })
		return err
	}
	deletion := api.GuestDeleteArgs{Guest: t.Guest}
	g, err := t.Lookup().Resolve(view.New(ctx), t.Guest)
	if inventory.IsGone(err) { // a deletion that has failed at its end leaves the record, which only another one finds
		_, err = t.Commands().Preview(ctx, command.NewRequest(api.KindGuestDelete, "", deletion))
	}
	if inventory.IsGone(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if g.Running() {
		if err := run(api.KindGuestStop, api.StopArgs{Guest: t.Guest, Force: true}); err != nil {
			return err
		}
	}
	return run(api.KindGuestDelete, deletion)
}
