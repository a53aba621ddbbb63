package activation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Lockspaces starts, checks and stops the lockspaces of the managed VGs.
type Lockspaces struct {
	*env.Env
	Signals  *env.Signals
	Health   *health.Board
	Queues   *executor.Queues
	Executor *executor.Executor
	Scope    *locking.Scope
	Cluster  *locking.Cluster
	Observer *inventory.Observer
	Catalog  *inventory.Catalog
	History  *LockspaceHistory
	// Joined is raised when StartLockspaces has started a lockspace.
	Joined env.Flag
}

// Rejoin starts a lockspace that lvmlockd has dropped after a loss of the storage. Its lease volume is then still
// active, unlike that of a lockspace that an administrator has stopped.
func (ls *Lockspaces) Rejoin(ctx context.Context, vg string) error {
	now, err := ls.Observer.Observe(ctx)
	if err != nil || now.Started(vg) || ls.Signals.ShuttingDown.Load() {
		return err
	}
	for _, d := range now.Devices {
		if d.Name == lvm.LeaseMapperName(vg) {
			defer ls.Signals.Kick()
			return ls.startLockspace(ctx, vg, "lockspace dropped, and needed for automatic restarts")
		}
	}
	return nil
}

func (ls *Lockspaces) startLockspace(ctx context.Context, vg, cause string) error {
	unlock, err := ls.Queues.Lock(ctx, vg)
	if err != nil {
		return err
	}
	defer unlock()
	ctx = executor.WithCause(context.WithoutCancel(ctx), &executor.Cause{Text: cause})
	now, err := ls.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	if now.Started(vg) {
		return nil
	}
	if !now.Locks.LockdRunning || slices.Contains(now.Locks.Forgotten, vg) {
		return now.Usable(vg)
	}
	e, err := ls.Executor.Begin(ctx, "lockstart", lvm.LockStartCmd(vg), []model.Volume{{VG: vg}}, journal.HoldChange{}, executor.BestEffort)
	if err != nil {
		return err
	}
	if lvm.NeedsReservations(e.Res.Stderr) {
		ls.Executor.Finish(ctx, e, false, "persistent reservations not started")
		if e, err = ls.Executor.Begin(ctx, "lockstart", lvm.AutoLockStartCmd(vg), []model.Volume{{VG: vg}}, journal.HoldChange{}, executor.BestEffort); err != nil {
			return err
		}
	}
	// Verify regardless of the exit code.
	now, err = ls.Observer.Observe(ctx)
	started := err == nil && now.Started(vg)
	outcome := "lockspace not started"
	if started {
		outcome = "lockspace started"
	}
	ls.Executor.Finish(ctx, e, started, outcome)
	if started {
		return nil
	}
	if err == nil {
		err = errors.Join(now.Usable(vg), e.Err)
	}
	return api.NewError(api.KindLocking, api.OneLine(fmt.Sprintf("%v", err)))
}

// Survey refreshes the list of VGs and reports problems with their lockspaces.
func (ls *Lockspaces) Survey(ctx context.Context) { ls.survey(ctx, ls.Catalog.Groups) }

// SurveyPeriodically is Survey for the full pass, which also looks for a VG whose lock another host keeps.
func (ls *Lockspaces) SurveyPeriodically(ctx context.Context) {
	ls.survey(ctx, ls.Catalog.PeriodicGroups)
}

func (ls *Lockspaces) survey(ctx context.Context, list func(context.Context) ([]lvm.VG, error)) {
	vgs, err := list(ctx)
	if err != nil {
		return
	}
	ls.Scope.SetVGs(vgs)
	ls.Health.Set("membership", alarm.Removed.If(ls.Scope.CheckMember(), alarm.About{}))
	inScope := map[string]bool{}
	for _, vg := range vgs {
		inScope[vg.Name] = ls.Settings().Scope(vg.Name)
	}
	ls.Health.PruneVGs(inScope)
	now, err := ls.Observer.Observe(ctx)
	ls.Health.Set("locks", alarm.Locks.If(err, alarm.About{}))
	if err != nil {
		return
	}
	var lockd error
	for _, vg := range vgs {
		if ours, _ := ls.Scope.Manages(vg.Name, vg.LockType); !ours { //nolint:errcheck // a VG with an unsupported lock type is not managed
			continue
		}
		if now.Started(vg.Name) {
			ls.History.add(vg.UUID)
		}
		if !now.Locks.LockdRunning && !now.Claimed[vg.Name] {
			lockd = now.Usable(vg.Name)
		} else {
			ls.Health.SetVG(vg.Name, now.Usable(vg.Name))
		}
	}
	ls.Health.Set("lvmlockd", alarm.Locks.If(lockd, alarm.About{}))
	ls.Cluster.CheckHostNames(ctx)
}

// Stop stops the lockspace of a VG unless a volume is still active or locked.
func (ls *Lockspaces) Stop(ctx context.Context, vg string) error {
	return ls.stop(ctx, vg, "host shutdown")
}

// Join starts the lockspace of a VG that is new to this host.
func (ls *Lockspaces) Join(ctx context.Context, vg string) error {
	defer ls.Survey(view.New(ctx))
	return ls.startLockspace(ctx, vg, "volume group joined")
}

// Leave is Stop for a VG that is being removed.
func (ls *Lockspaces) Leave(ctx context.Context, vg string) error {
	if _, err := ls.Catalog.List(view.New(ctx), vg); err != nil { // the last listing must not keep any volume
		return err
	}
	if uuid, err := ls.Catalog.UUIDOf(ctx, vg); err == nil {
		ls.History.add(uuid)
	}
	return ls.stop(ctx, vg, "volume group removed")
}

func (ls *Lockspaces) stop(ctx context.Context, vg, cause string) error {
	unlock, err := ls.Queues.Lock(ctx, vg)
	if err != nil {
		return err
	}
	defer unlock()
	ctx = executor.WithCause(ctx, &executor.Cause{Text: cause})
	now, err := ls.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	there := now.Locks.VGs[vg]
	//nolint:errcheck // a VG with an unsupported lock type is not managed
	if ours, _ := ls.Scope.Manages(vg, there.LockType); !ours || !there.Started {
		return nil
	}
	if left := now.ActiveIn(vg, there.UUID); left != "" {
		return errors.New(left)
	}
	e, err := ls.Executor.Begin(ctx, "lockstop", lvm.LockStopCmd(vg), []model.Volume{{VG: vg}}, journal.HoldChange{}, executor.BestEffort)
	if err != nil {
		return err
	}
	if now, err = ls.Observer.Observe(ctx); err != nil {
		ls.Executor.Finish(ctx, e, false, "result not verified")
		return err
	}
	stopped := !now.Started(vg)
	outcome := "lockspace stopped"
	if !stopped {
		outcome = "lockspace not stopped"
	}
	ls.Executor.Finish(ctx, e, stopped, outcome)
	if !stopped && e.Err == nil {
		return fmt.Errorf("%s did not stop the lockspace", api.Advise("vgchange --lockstop %s", vg))
	}
	return e.Err
}
