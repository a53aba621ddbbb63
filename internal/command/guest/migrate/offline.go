package migrate

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/definition"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
)

// holdersBut lists the holders of a volume other than host.
func holdersBut(lock api.Lock, host string) []string {
	var all []string
	for _, h := range lock.Hosts {
		if h.Mode != string(model.ModeOff) && h.Host != host {
			all = append(all, h.Host)
		}
	}
	return all
}

// offlineStep is the command line, see virsh(1).
func offlineStep(p MigrationPlan) []string {
	argv := []string{"virsh", "-c", "qemu:///system", "migrate", "--offline", "--persistent"}
	if p.UndefineSource && !p.Stateful {
		argv = append(argv, "--undefinesource")
	}
	return append(argv, p.UUID, p.URI)
}

// finishOffline checks the definitions on both hosts unless virsh reported success, then moves the state and the
// locks.
func (k Migration) finishOffline(ctx context.Context, c command.Command, p MigrationPlan, r job.Report, began error) (command.Verdict, error) {
	arrived, notes := r.OK(), ""
	var err error
	if !arrived {
		arrived, err = k.isDefined(ctx, p)
	}
	if arrived && p.Stateful { // a cancellation is too late now, unless the destination does not respond
		notes, err = k.moveState(ctx, c, p)
		if err != nil && ctx.Err() == nil && (c.Cancelled != "" || !deps.Retryable(ctx, err)) {
			return deps.NotDone("cannot migrate %s to %s: %v%s%s", p.Guest, p.To, err, notes, k.withdraw(ctx, c, p)), nil
		}
	}
	switch {
	case err != nil:
		return command.Verdict{}, err
	case !arrived:
		return deps.NotDone("cannot migrate %s to %s: %s", p.Guest, p.To, deps.FailureReason(k.Jobs, c, r, began)), nil
	}
	// The copies are equal now, so this matters only for later edits.
	unclaimed := k.Updater().Send(ctx, p.To, definition.Change{Guest: p.Guest, UUID: p.UUID, Claim: true})
	tolerate.Warn(ctx, "make "+p.To+" the host of guest "+p.Guest, unclaimed)
	return k.transferLocks(ctx, c, p, notes)
}

// transferLocks hands the guest's retained locks to the destination and reports the result.
func (k Migration) transferLocks(ctx context.Context, c command.Command, p MigrationPlan, notes string) (command.Verdict, error) {
	var moved []string
	for _, volume := range p.Volumes {
		lock, err := k.Locks.Show(ctx, volume)
		if err != nil {
			return command.Verdict{}, err
		}
		if lock.Known == api.KnownUnknown || lock.Converting {
			return deps.NotYet("cannot determine which host holds %s: %s", volume, lock.Problem), nil
		}
		if len(holdersBut(lock, p.To)) == 0 {
			if len(holdersBut(lock, "")) > 0 {
				moved = append(moved, volume) // before a crash
			}
			continue
		}
		err = k.TransferLock(ctx, c, volume, p.To)
		switch {
		case err == nil:
			moved = append(moved, volume)
		case api.KindOf(err) == api.KindUnknown:
			return command.Verdict{}, err
		default:
			notes += fmt.Sprintf("; the lock of %s remains on %s: %v", volume, strings.Join(holdersBut(lock, p.To), ", "), err)
		}
	}
	text := fmt.Sprintf("guest %s is defined on %s", p.Guest, p.To)
	if p.UndefineSource {
		text += ", and no longer on " + p.From
	}
	if len(moved) > 0 {
		text += "; the lock of " + strings.Join(moved, ", ") + " was transferred"
	}
	return deps.Done("%s%s", text, notes), nil
}

// isDefined reports whether the definition has certainly moved although virsh did not report success.
func (k Migration) isDefined(ctx context.Context, p MigrationPlan) (bool, error) {
	there, err := api.CallGuest.Do(ctx, k.Peers, p.To, api.GuestQuery{UUID: p.UUID})
	if err != nil {
		return false, err
	}
	if p.Stateful { // virsh never undefines it here
		return there.Defined && !p.Defined, nil
	}
	all, err := k.Definitions()
	if err != nil {
		return false, deps.Undetermined("cannot read the guest definitions on %s: %v", k.Host, err)
	}
	for _, d := range all {
		if d.UUID == p.UUID {
			return false, nil // the guest can start here as before, whatever is there
		}
	}
	return there.Defined, nil
}

// investigateOffline accepts a definition on the destination as success only if there was none before.
func (k Migration) investigateOffline(ctx context.Context, c command.Command, p MigrationPlan) (command.Verdict, error) {
	var there api.GuestAnswer
	var err error
	if p.To == k.Host {
		dom, _, err := k.Local().Find(p.Guest)
		if err != nil && !deps.IsNotFound(err) {
			return command.Verdict{}, err
		}
		there.Defined = err == nil && (p.UUID == "" || dom.UUID == p.UUID)
	} else if there, err = api.CallGuest.Do(ctx, k.Peers, p.To, p.query()); err != nil {
		return deps.NotYet("cannot ask %s whether %s is defined there: %v", p.To, p.Guest, err), nil
	}
	switch {
	case there.Defined && (p.Defined || len(c.Plan) == 0):
		return deps.NotYet("%s is unavailable; guest %s is defined on %s, but that definition may be an older one: compare it with the one on %s, then run 'virtlvm command resolve'", c.Executor, p.Guest, p.To, c.Executor), nil
	case there.Defined && len(p.State) > 0:
		return deps.NotYet("%s is down; guest %s is defined on %s, but its TPM or NVRAM state may not have arrived: wait for %s, or check the state and run 'virtlvm command resolve'", c.Executor, p.Guest, p.To, c.Executor), nil
	case there.Defined:
		return deps.Done("guest %s is defined on %s; %s is unavailable, and its locks expire if it is down", p.Guest, p.To, c.Executor), nil
	}
	return deps.NotDone("cannot migrate %s to %s: %s is unavailable, and the guest is not defined on %s", p.Guest, p.To, c.Executor, p.To), nil
}
