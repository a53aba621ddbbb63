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

// planOffline plans a cold migration, which moves the definition and any retained locks. A free volume needs no lock
// until the guest starts.
func (k Migration) planOffline(ctx context.Context, p MigrationPlan) (command.Plan, error) {
	g, err := k.Lookup().Resolve(ctx, p.Guest)
	if err == nil {
		err = g.CheckCurrent()
	}
	if err != nil {
		return command.Plan{}, err
	}
	dom, running, err := k.Local().Find(p.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	switch {
	case running:
		return command.Plan{}, deps.InUse("guest %s is running on %s; shut it down, or omit --offline", p.Guest, k.Host)
	case k.Registered(dom.UUID):
		return command.Plan{}, deps.BadRequest("guest %s is registered, so %s already has its definition and state; run 'virtlvm guest start %[1]s --on %[2]s', or unregister it first", p.Guest, p.To)
	case dom.Err != nil:
		return command.Plan{}, deps.Unsupported("cannot migrate %s: %v", p.Guest, dom.Err)
	case dom.Saved:
		return command.Plan{}, deps.SavedImage(p.Guest, "its disks")
	case p.AutoConverge:
		return command.Plan{}, deps.BadRequest("guest %s is shut off; --auto-converge applies only to live migration", p.Guest)
	}
	p.UUID, p.Persistent = dom.UUID, true
	if err := k.destinationFree(ctx, &p); err != nil {
		return command.Plan{}, err
	}
	if err := g.CheckNotSaved(); err != nil {
		return command.Plan{}, err
	}
	state, err := k.preflight(ctx, &p, dom)
	if err != nil {
		return command.Plan{}, err
	}
	targets := []command.Target{deps.GuestTarget(p.UUID, p.Guest)}
	var volumes []api.PlannedVolume
	for _, disk := range dom.Disks {
		v, ours, err := k.VolumeOf(ctx, dom, disk)
		switch {
		case err != nil && disk.Source.Optional:
			continue
		case err != nil:
			return command.Plan{}, err
		case !ours, disk.Role.Mode() != model.ModeEX, v.HasTag(model.TagShared):
			continue // shared by its nature
		}
		lock, err := k.Locks.Show(ctx, v.Name())
		if err != nil {
			return command.Plan{}, err
		}
		reason, err := deps.TransferReason(lock, p.To)
		if err != nil {
			return command.Plan{}, err
		}
		if len(holdersBut(lock, "")) == 0 {
			reason = "shared volume group; the lock is free and is acquired when the guest starts"
		}
		p.Volumes = append(p.Volumes, v.Name())
		targets = append(targets, deps.VolumeTarget(v, false))
		volumes = append(volumes, api.PlannedVolume{Volume: v.Name(), Guest: p.Guest, Disk: disk.Target, Tier: api.TierTransfer, To: p.To, Reason: reason})
	}
	if p.URI == "" {
		if p.URI, err = k.URI(ctx, p.To); err != nil {
			return command.Plan{}, err
		}
	}
	return command.Plan{Targets: targets, Record: p, Backend: true, Volumes: append(volumes, state...)}, nil
}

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
