package rename

import (
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/intents"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// Steps, under the lock of the names (guestcheck.Names):
//  1. Lock the record and the disks, and check the guest again.
//  2. Store the new name in the record of a registered guest. Rename any other guest on this host, and then on the others.
//  3. Rename the definitions in its snapshots.
//  4. Have all hosts read the record of a registered guest.
//
// Commit point: the new name in the record of a registered guest, and in the executor's definition of any other.
//
// After a crash: the executor completes a command that has passed the commit point. It begins none after a cancellation or a restart
// of its host.

func (k renamer) finish(ctx context.Context, r *run) error {
	var missed map[string]error
	err := k.GuestNames().WithLock(ctx, r.Owner(), func() (err error) {
		missed, err = k.rename(ctx, r)
		return err
	})
	if err != nil {
		return k.fail(ctx, r, err)
	}

	api.WarnMissed(ctx, missed, "it renames its copy when it can")
	r.SetResult(api.GuestRenameResult{Guest: r.Plan.To, UUID: r.Plan.UUID, NotReached: slices.Sorted(maps.Keys(missed))})
	return r.Plan.success()
}

func (p plan) success() error { return kind.Done("renamed guest %s to %s", p.From, p.To) }

// fail says how far the command has come. A cancellation ends the retries even after the commit point, because a repetition
// completes the work.
func (k renamer) fail(ctx context.Context, r *run, cause error) error {
	p := r.Plan
	isCommitted, err := k.isCommitted(ctx, p)
	if err != nil {
		return err
	}
	if r.Retries(ctx, cause) {
		return cause
	}
	if isCommitted {
		return kind.Failed("guest %s was renamed to %s, but not on all hosts: %v; repeat the command", p.From, p.To, cause)
	}
	return kind.Failed("guest %s was not renamed: %v", p.From, cause)
}

// isCommitted reports whether the guest has its new name in the record or, without a registration, on this host.
func (k renamer) isCommitted(ctx context.Context, p plan) (bool, error) {
	if k.Registry.Registered(p.UUID) {
		rec, err := k.Records().Read(ctx, p.UUID, p.VG)
		return rec.Name == p.To, err
	}
	dom, err := k.Local().Definition(p.From, p.UUID)
	return dom != nil && dom.Name == p.To, err
}

// rename does the steps that remain, and returns the hosts that still have another name.
func (k renamer) rename(ctx context.Context, r *run) (missed map[string]error, _ error) {
	p := r.Plan
	w := r.Owner()
	hasLockedGuest := len(k.Engine.HoldsBy(w.ID())) > 1 // the first hold is on the record of the cluster
	if !k.Registry.Registered(p.UUID) && !hasLockedGuest {
		k.Registry.Rescan(ctx) // a daemon that has just started may not have read the records
	}
	isCommitted, err := k.isCommitted(ctx, p)
	if err != nil {
		return nil, err
	}
	if !isCommitted {
		if err := k.prepare(ctx, r); err != nil {
			return nil, err
		}
	}

	if !k.Registry.Registered(p.UUID) {
		return k.renameCopies(ctx, w, p)
	}
	if !isCommitted {
		if err := k.renameRegistration(ctx, p); err != nil {
			return nil, err
		}
	}
	if err := k.renameSnapshots(ctx, w, p); err != nil {
		return nil, err
	}
	return k.install(ctx, p)
}

// prepare is step 1. The locks exclude starts and snapshot commands.
func (k renamer) prepare(ctx context.Context, r *run) error {
	if r.Cancelled != "" {
		return errors.New(r.Cancellation())
	}
	if r.Rebooted { // it may have been reported as failed
		return refuse.InUse("%s was restarted during the command; repeat it", k.Host)
	}
	if err := k.lockRecord(ctx, r); err != nil {
		return err
	}

	// Nothing has changed, so the command need not wait for an error to pass.
	if err := k.GuestNames().CheckUnclaimed(ctx, r.Owner(), r.Plan.To); err != nil {
		return refuse.InUse("%v", err)
	}
	guest, err := k.identify(ctx, r.Plan)
	if err != nil {
		return refuse.InUse("%v", err)
	}
	if err := k.check(r.Plan, guest); err != nil {
		return refuse.InUse("%v", err)
	}
	for _, c := range guest.Copies {
		if r.Plan.awaitsName(c) && !slices.Contains(r.Plan.Names, c.Name) {
			return refuse.InUse("it has been renamed to %s on %s since the command was submitted", c.Name, c.Host)
		}
	}
	return k.Engine.AcquireAll(ctx, r.Owner(), k.disksToLock(ctx, guest))
}

// lockRecord does nothing for a guest without a record, and refuses one that has an unfinished command.
func (k renamer) lockRecord(ctx context.Context, r *run) error {
	writer, err := k.Records().Await(ctx, r.Owner(), r.Plan.UUID, "", "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	return intents.CheckFinished(writer.Record)
}

// disksToLock returns none for a registered guest, which the lock of its record keeps from starting.
func (k renamer) disksToLock(ctx context.Context, guest lookup.Guest) (disks []model.Volume) {
	if guest.Registered {
		return nil
	}
	for _, name := range writable(guest) {
		v, err := k.Engine.Lookup(ctx, name)
		if err == nil && v.HasLock() {
			disks = append(disks, v)
		}
	}
	return disks
}

// renameCopies is steps 2 and 3 for a guest that is not registered.
func (k renamer) renameCopies(ctx context.Context, w activation.Owner, p plan) (missed map[string]error, _ error) {
	missed, err := k.Registry.RenameCopies(ctx, w, p.UUID, p.From, p.To, p.VG)
	if err != nil {
		return nil, err
	}
	return missed, k.renameSnapshots(ctx, w, p)
}

// renameRegistration is step 2 for a registered guest.
func (k renamer) renameRegistration(ctx context.Context, p plan) error {
	return k.Registry.Change(ctx, p.UUID, func(guest *registration.Guest) error {
		doc, err := domainedit.Renamed([]byte(guest.Definition.XML), p.To)
		if err != nil {
			return err
		}
		renamed := registration.NewDefinition(doc, k.Host, k.Now())
		if !guest.CanTake(renamed) {
			return refuse.InUse("it has been started or saved; shut it down first")
		}
		guest.Replace(renamed)
		return nil
	})
}

// renameSnapshots updates the record, so that a revert does not bring back the former path of the NVRAM.
func (k renamer) renameSnapshots(ctx context.Context, w activation.Owner, p plan) error {
	wr, err := k.Records().Open(ctx, w, p.UUID, p.To, "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	tree, err := record.Snapshots.Read(wr.Record)
	if err != nil {
		return err
	}
	for i, s := range tree.Snapshots {
		if doc, err := domainedit.Renamed([]byte(s.Definition), p.To); err == nil { // otherwise no revert can use it either
			tree.Snapshots[i].Definition = string(doc)
		}
	}
	tree.Guest = p.To
	return record.Snapshots.Save(ctx, wr, tree)
}

// install makes the hosts read the record of a registered guest, and returns those that still have another name.
func (k renamer) install(ctx context.Context, p plan) (missed map[string]error, _ error) {
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: p.UUID, Refresh: true}, p.VG)
	for _, host := range all.Down {
		all.Silent[host] = errors.New("it is down")
	}
	for _, c := range all.Copies {
		if p.awaitsName(c) {
			all.Silent[c.Host] = api.Errorf(api.KindInternal, "see %s there", api.Advise("virtlvm status"))
		}
	}
	return all.Silent, err
}

func (k renamer) judge(ctx context.Context, r *run) error {
	p := r.Plan
	guest, err := k.identify(ctx, p)
	if api.KindOf(err) == api.KindNotFound {
		return kind.Undecided("only %s defines guest %s, and it is unavailable", r.Executor, p.From)
	}
	if err != nil {
		return err
	}
	if slices.ContainsFunc(guest.Copies, p.awaitsName) {
		return kind.Failed("%s became unavailable before it had renamed guest %s on all hosts; repeat the command", r.Executor, p.From)
	}
	return p.success()
}
