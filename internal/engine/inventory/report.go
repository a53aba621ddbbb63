package inventory

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/executor"
)

// viewKey is the key of a listing in a view. Only one on which nothing is decided is kept there.
type viewKey struct {
	catalog *Catalog
	vg      string
}

// report lists a VG with lvs. LVM waits 23 seconds for a lock that another host keeps, so an operation accepts one Unlocked listing
// until it changes the VG, and a display does not ask for the lock. Observers share any listing: they decide nothing, and would
// otherwise take the lock once for each guest while a PV is missing.
func (ct *Catalog) report(ctx context.Context, vg string) (*Listing, error) {
	key := viewKey{ct, vg}
	now := view.Stamp{Version: ct.Queues.Changes(vg), At: ct.Uptime()}
	if inv, found := view.Peek[*Listing](ctx, key, now); found {
		return inv, nil
	}
	if view.IsDisplay(ctx) {
		return view.Read(ctx, key, now, func() (*Listing, error) { return ct.reportForDisplay(ctx, vg) })
	}

	inv, err := ct.Report(ctx, vg)
	isUnlocked := inv != nil && inv.Unlocked
	isObserved := err == nil && view.OnlyObserves(ctx)
	if isUnlocked || isObserved {
		view.Offer(ctx, key, now, inv)
	}
	return inv, err
}

// Report is List, but always runs lvs under the lock of the VG. Callers that wait together share a run.
func (ct *Catalog) Report(ctx context.Context, vg string) (*Listing, error) {
	defer api.WaitingFor(ctx, "LVM to read "+vg)()
	return batch.Read(view.ForDecision(ctx), ct.Resumed, &ct.reporters, vg, func(ctx context.Context) (*Listing, error) {
		return ct.runLVS(ctx, vg)
	})
}

func (ct *Catalog) runLVS(ctx context.Context, vg string) (*Listing, error) {
	if err := ct.Queues.Check(vg); err != nil {
		return nil, err
	}
	read := ct.reads.Add(1)
	before := ct.version(ctx, vg)
	began := ct.Now()
	vols, missing, unlocked, err := ct.LVM.Inventory(ctx, vg)
	if timeout, isLate := errors.AsType[*run.TimeoutError](err); isLate {
		ct.Queues.MarkStuck(vg, timeout, began)
	}
	if err != nil {
		return nil, cannotRead(vg, ct.Contention.Explain(ctx, vg, err))
	}

	header := Listing{VG: vg, Unlocked: len(unlocked.VGs) > 0, Holder: ct.noteLock(ctx, vg, len(unlocked.Contended) > 0)}
	if len(missing) > 0 {
		return nil, nil //nolint:nilnil // no such VG is an answer, not an error
	}
	if len(vols) > 0 {
		header.lockType = vols[0].LockType
		header.Sequence = vols[0].VGSequence
	} else if header.lockType, err = ct.lockTypeOf(ctx, vg); err != nil { // lvs prints nothing for an empty VG
		return nil, err
	}
	if before != "" && ct.version(ctx, vg) == before {
		header.version = before
	}
	return ct.register(newListing(header, vols), read), nil
}

// reportForDisplay may show a change in progress, so its listing never becomes the last one of the VG.
func (ct *Catalog) reportForDisplay(ctx context.Context, vg string) (*Listing, error) {
	defer api.WaitingFor(ctx, "LVM to read "+vg)()
	began := ct.Now()
	vols, exists, err := ct.LVM.InventoryWithoutLock(ctx, vg)
	if timeout, isLate := errors.AsType[*run.TimeoutError](err); isLate {
		ct.Queues.MarkStuck(vg, timeout, began)
	}
	if err != nil {
		return nil, cannotRead(vg, err)
	}
	if !exists {
		return nil, nil //nolint:nilnil // no such VG is an answer, not an error
	}

	header := Listing{VG: vg}
	if len(vols) > 0 {
		header.lockType = vols[0].LockType
	} else if header.lockType, err = ct.lockTypeOf(ctx, vg); err != nil {
		return nil, err
	}
	ct.Scope.SetLockType(vg, header.lockType)
	return newListing(header, vols), nil
}

func (ct *Catalog) lockTypeOf(ctx context.Context, name string) (string, error) {
	vgs, err := ct.Groups(ctx)
	if err != nil {
		return "", cannotRead(name, err)
	}
	for _, vg := range vgs {
		if vg.Name == name {
			return vg.LockType, nil
		}
	}
	return "", nil
}

func cannotRead(vg string, err error) error {
	return api.Errorf(executor.KindOf(err), "cannot read volume group %s: %v", vg, err)
}
