// Package inventory reads VGs, volumes, local locks and devices, and resolves guest disks to volumes. It changes
// nothing.
package inventory

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// Catalog has one listing of each VG, and verifies it against the metadata headers of the PVs whenever it is asked for it.
//
// If the headers name another version, the listing is filled from the metadata text, or else by lvs. Either way it is a version that
// was current during the call, and that no program was halfway through changing. That is all that lvs promises, because it
// releases the lock before it prints. The one exception is marked Unlocked.
type Catalog struct {
	CatalogDeps

	reporters batch.Queue[**Listing]
	implied   sync.Map      // by VG name; see Imply
	reads     atomic.Uint64 // counts the reads that have begun

	mu       sync.Mutex
	listed   map[string]*Listing
	asOf     map[string]uint64 // the last read that has returned each listing
	reported reportedGroups
	hung     *run.TimeoutError // set while a vgs of all VGs hangs
}

// reportedGroups is the result of the last vgs.
type reportedGroups struct {
	at        time.Duration // uptime
	byVersion map[groupVersion]lvm.VG
}

type groupVersion struct {
	name    string
	version vgread.Version
}

// CatalogDeps lists the dependencies of Catalog.
type CatalogDeps struct {
	*env.Env
	Signals    *env.Signals
	Health     *health.Board
	Queues     *executor.Queues
	Scope      *locking.Scope
	Contention *locking.Contention
	Observer   *Observer
	LVM        env.LVM
	Metadata   env.Metadata // without it, each listing runs lvs
}

// NewCatalog returns an initialized Catalog.
func NewCatalog(d CatalogDeps) *Catalog {
	return &Catalog{CatalogDeps: d, listed: map[string]*Listing{}, asOf: map[string]uint64{}}
}

// List returns the current listing of a VG, or nil if LVM does not see the VG. It reads the header of each PV, so call it once
// before a loop.
func (ct *Catalog) List(ctx context.Context, vg string) (*Listing, error) {
	if err := ct.Queues.Check(vg); err != nil {
		return nil, err
	}
	read := ct.reads.Add(1)
	return ct.current(ctx, vg, ct.version(ctx, vg), read)
}

// All returns the current listings of the managed VGs, by name.
func (ct *Catalog) All(ctx context.Context) ([]*Listing, error) {
	read := ct.reads.Add(1)
	versions := ct.versions(ctx)
	groups, err := ct.groupsAt(ctx, versions)
	if err != nil {
		return nil, cannotListGroups(err)
	}

	var all []*Listing
	for _, vg := range ct.managed(groups) {
		if err := ct.Queues.Check(vg); err != nil {
			return nil, err
		}
		version, isKnown := versions[vg]
		if !isKnown {
			version = ct.version(ctx, vg)
		}
		inv, err := ct.current(ctx, vg, version, read)
		if err != nil {
			return nil, err
		}
		if inv != nil {
			all = append(all, inv)
		}
	}
	return all, nil
}

// ListWithoutLVM is List, but returns nil instead of running lvs. It also works while an LVM command hangs on the VG.
func (ct *Catalog) ListWithoutLVM(ctx context.Context, vg string) *Listing {
	read := ct.reads.Add(1)
	return ct.direct(ctx, vg, ct.version(ctx, vg), read)
}

// current returns the listing of a version or a later one. read is the number that the caller drew before it read the version.
func (ct *Catalog) current(ctx context.Context, vg string, version vgread.Version, read uint64) (*Listing, error) {
	if inv := ct.direct(ctx, vg, version, read); inv != nil {
		return inv, nil
	}
	return ct.report(ctx, vg)
}

// direct is current without LVM. It returns nil if that is impossible.
func (ct *Catalog) direct(ctx context.Context, vg string, version vgread.Version, read uint64) *Listing {
	last := ct.cached(vg)
	if version == "" || !ct.couldLock(vg, last) {
		return nil
	}
	if last.isCurrent(version) {
		return ct.register(last, read)
	}

	text := ct.readText(ctx, vg)
	if text == nil {
		return nil
	}
	if last := ct.cached(vg); last.isCurrent(text.Version) && !last.Unlocked { // another caller was faster
		return ct.register(last, read)
	}
	header := Listing{VG: vg, Sequence: text.Sequence, lockType: text.VG.LockType, version: text.Version, dataStarts: text.DataStarts}
	return ct.register(newListing(header, text.Volumes), read)
}

// couldLock reports whether LVM would get the lock of a VG, as far as this host knows without running a program. If not, only lvs
// can tell whether the listing is Unlocked.
func (ct *Catalog) couldLock(vg string, last *Listing) bool {
	if last != nil && last.Unlocked {
		return false
	}
	needsNoLockspace := last != nil && last.lockType == "none"
	return needsNoLockspace || ct.Observer.lastSawStarted(vg)
}

// version returns the committed version of a VG, or "" if only LVM can say what the VG contains or why it is unreadable.
func (ct *Catalog) version(ctx context.Context, vg string) vgread.Version {
	if ct.Metadata == nil {
		return ""
	}
	version, err := ct.Metadata.Version(ctx, vg)
	tolerate.Log(ctx, "read the headers of a volume group", err)
	return version
}

// versions is version for all VGs. It returns nil if only LVM can say which VGs exist.
func (ct *Catalog) versions(ctx context.Context) map[string]vgread.Version {
	if ct.Metadata == nil {
		return nil
	}
	versions, err := ct.Metadata.Versions(ctx)
	if err != nil {
		logUnlessOrdinary(ctx, err)
		return nil
	}
	return versions
}

// readText returns the metadata of a VG from its PVs, or nil if LVM must read it.
func (ct *Catalog) readText(ctx context.Context, vg string) *vgread.Metadata {
	if ct.Settings().ListWithLVS {
		return nil
	}
	text, err := ct.Metadata.Read(ctx, vg)
	if err != nil {
		logUnlessOrdinary(ctx, err)
		return nil
	}
	return text
}

func logUnlessOrdinary(ctx context.Context, err error) {
	if !errors.Is(err, vgread.ErrUnusual) && !errors.Is(err, vgread.ErrBusy) {
		tolerate.Log(ctx, "read the metadata of a volume group", err)
	}
}

// register makes a listing the last one of its VG, unless a read that began later has overtaken it. It returns the listing.
func (ct *Catalog) register(inv *Listing, read uint64) *Listing {
	ct.Scope.SetLockType(inv.VG, inv.lockType)
	ct.Scope.SetVolumeCount(inv.VG, len(inv.ByName))
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if ct.asOf[inv.VG] <= read {
		ct.listed[inv.VG] = inv
		ct.asOf[inv.VG] = read
	}
	return inv
}
