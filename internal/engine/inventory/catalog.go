// Package inventory reads VGs, volumes, local locks and devices, and resolves guest disks to volumes. It changes
// nothing.
package inventory

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/san/lvm"
)

// Catalog lists and caches VGs and their volumes.
type Catalog struct {
	CatalogDeps

	readers    batch.Queue[**Listing]
	allReaders batch.Queue[*map[string]*Listing]
	implied    sync.Map      // by VG name; see Imply
	reports    atomic.Uint64 // counts the reports that have begun

	mu      sync.Mutex
	listed  map[string]*Listing // latest listing of each VG
	memory  map[string]cacheEntry
	listing *run.TimeoutError // set while a listing of all VGs hangs
}

// CatalogDeps lists the dependencies of Catalog.
type CatalogDeps struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Health     *health.Board
	Queues     *executor.Queues
	Scope      *locking.Scope
	Contention *locking.Contention
	Observer   *Observer
	LVM        env.LVM
}

// NewCatalog returns an initialized Catalog.
func NewCatalog(d CatalogDeps) *Catalog {
	return &Catalog{CatalogDeps: d, listed: map[string]*Listing{}, memory: map[string]cacheEntry{}}
}

// Listing contains the volumes of one VG.
type Listing struct {
	VG         string
	ByName     map[string]model.Volume // by LV name
	lockType   string                  // of the VG
	Unlocked   bool                    // read without a lock, so possibly out of date
	Holder     string                  // describes the other host that has kept the lock, if that is the reason
	forDisplay bool                    // read without asking for the lock
	Sequence   int64                   // of the VG's metadata; 0 if it is unknown
	report     uint64                  // its number in Catalog.reports
	sorted     []model.Volume          // those of ByName, by name
	// active restricts a cached listing to the volumes of these devices. It is nil in a fresh listing.
	active map[string]lvm.Device
}

// knows reports whether the listing is reliable for a volume.
func (inv *Listing) knows(lv string) bool {
	v, found := inv.ByName[lv]
	if !found || inv.active == nil {
		return found
	}
	_, found = inv.active[v.ID.DMUUID()]
	return found
}

// Unshareable returns why a volume cannot be active on two hosts, if so (measured with LVM 2.03.31; later versions
// refuse writecache).
func (inv *Listing) Unshareable(v model.Volume) string {
	switch v.SegType {
	case "linear", "striped":
	default:
		return "of type " + v.SegType
	}
	if v.Moving { // both hosts would copy to the same extents
		return "being moved by pvmove (try again when pvmove has finished)"
	}
	if v.Origin != "" {
		return "a snapshot"
	}
	for _, other := range inv.ByName {
		if other.Origin == v.LV {
			return "the origin of snapshot " + other.Name()
		}
	}
	return ""
}

// List reads the volumes of a VG. It returns nil if LVM does not see the VG.
func (ct *Catalog) List(ctx context.Context, vg string) (*Listing, error) {
	if inv, found := ct.viewed(ctx, vg, ct.stamp(vg).Version); found {
		return inv, nil
	}
	return shared(ctx, ct, "volumes", vg, func() (*Listing, error) {
		if ctx.Value(togetherKey{}) != nil || view.IsDisplay(ctx) {
			if inv := ct.listAll(ctx)[vg]; inv != nil {
				return inv, nil
			}
		}
		ctx := view.ForDecision(ctx) // others may share the result
		return batch.Read(ctx, ct.Resumed, &ct.readers, vg, func(ctx context.Context) (*Listing, error) { return ct.list(ctx, vg) })
	})
}

// AwaitReaders waits for the pending List calls on a VG if there are several, as there are when guests start together.
func (ct *Catalog) AwaitReaders(ctx context.Context, vg string) {
	const maxRounds = 3 // a steady stream of readers must not hold up the caller
	for round := 0; round < maxRounds && ct.readers.Len(vg) > 1; round++ {
		//nolint:errcheck // each reader gets its own error
		_ = ct.readers.Do(ctx, ct.Resumed, vg, new(*Listing), func(batch.Take[**Listing]) error { return nil })
	}
}

func (ct *Catalog) list(ctx context.Context, vg string) (*Listing, error) {
	if err := ct.Queues.Check(vg); err != nil {
		return nil, err
	}
	began := ct.Now()
	header := Listing{VG: vg, report: ct.reports.Add(1)}
	vols, missing, unlocked, err := ct.LVM.Inventory(ctx, vg)
	if te, ok := errors.AsType[*run.TimeoutError](err); ok {
		ct.Queues.MarkStuck(vg, te, began)
	}
	if err != nil {
		err = ct.Contention.Explain(ctx, vg, err)
		return nil, api.Errorf(executor.KindOf(err), "cannot read volume group %s: %v", vg, err)
	}
	header.Holder = ct.noteLock(ctx, vg, len(unlocked.Contended) > 0)
	header.Unlocked = len(unlocked.VGs) > 0
	if len(missing) > 0 {
		return nil, nil //nolint:nilnil // no such VG is an answer, not an error
	}
	if len(vols) > 0 {
		header.lockType = vols[0].LockType
		header.Sequence = vols[0].VGSequence
	} else if header.lockType, err = ct.lockTypeOf(ctx, vg); err != nil { // lvs prints nothing for an empty VG
		return nil, err
	}
	for i := range vols {
		vols[i].VGSequence = 0 // a removal may depend only on a report that also shows the overlays in other VGs
	}
	return ct.register(header, vols), nil
}

// register makes volumes the latest listing of their VG, unless a report that began later has overtaken theirs.
// header has its other fields.
func (ct *Catalog) register(header Listing, vols []model.Volume) *Listing {
	inv := newListing(header, vols)
	ct.Scope.SetLockType(inv.VG, inv.lockType)
	ct.Scope.SetVolumeCount(inv.VG, len(inv.ByName))
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if latest := ct.listed[inv.VG]; latest == nil || latest.report <= inv.report {
		ct.listed[inv.VG] = inv
	}
	return inv
}

func newListing(header Listing, vols []model.Volume) *Listing {
	inv := &header
	inv.ByName = map[string]model.Volume{}
	for _, v := range vols {
		inv.ByName[v.LV] = v
	}
	for name, v := range inv.ByName {
		v.LockLV = v.ID.LV
		// A thin volume is protected by its pool's lock, a snapshot by its origin's.
		for _, other := range []string{v.Pool, v.Origin} {
			if o, ok := inv.ByName[other]; ok && !v.HasLock() {
				v.ShareLockOf(o)
			}
		}
		inv.ByName[name] = v
	}
	inv.sorted = make([]model.Volume, 0, len(inv.ByName))
	for _, name := range slices.Sorted(maps.Keys(inv.ByName)) {
		inv.sorted = append(inv.sorted, inv.ByName[name])
	}
	return inv
}

// BeforeRemoval returns the function to call once LVM has reported the removal of some volumes of one VG. It takes them out
// of the latest listing, and out of the one that the context's view had before.
func (ct *Catalog) BeforeRemoval(ctx context.Context, vols []model.Volume) (forget func()) {
	vg := vols[0].VG
	key := report{ct, "volumes", vg}
	viewed, read, _ := view.Peek[*Listing](ctx, key, ct.stamp(vg))
	return func() {
		if latest, ok := ct.cached(vg).without(vols); ok {
			ct.register(*latest, latest.volumes())
		}
		if rest, ok := viewed.without(vols); ok {
			view.Offer(ctx, key, view.Stamp{Version: ct.stamp(vg).Version, At: read.At}, rest)
		} else {
			view.Refresh(ctx)
		}
	}
}

// without returns a copy of a listing that lacks some volumes, or false unless it has all of them.
func (inv *Listing) without(gone []model.Volume) (*Listing, bool) {
	if inv == nil {
		return nil, false
	}
	rest := inv.volumes()
	for _, v := range gone {
		if inv.ByName[v.LV].ID != v.ID {
			return nil, false
		}
		rest = slices.DeleteFunc(rest, func(other model.Volume) bool { return other.ID == v.ID })
		for i := range rest {
			rest[i].VGFree += v.Size
		}
	}
	return newListing(*inv, rest), true
}

// Pass gives another view the current listing of a VG. If the context's view has none, the other one is emptied.
func (ct *Catalog) Pass(ctx context.Context, to *view.View, vg string) {
	key := report{ct, "volumes", vg}
	inv, at, found := view.Peek[*Listing](ctx, key, ct.stamp(vg))
	if !found {
		view.Refresh(view.With(ctx, to))
		return
	}
	view.Offer(view.With(ctx, to), key, at, inv)
}

// Confirm keeps a view's listing of a VG in use after an activation, if LVM has found the sequence number of that listing while it
// locked the volumes. The caller holds the VG lock.
func (ct *Catalog) Confirm(ctx context.Context, in *view.View, vg string, sequence int64) {
	ctx = view.With(ctx, in)
	key := report{ct, "volumes", vg}
	now := ct.stamp(vg)
	inv, read, found := view.Peek[*Listing](ctx, key, view.Stamp{Version: view.AnyVersion, At: now.At})
	if found && inv != nil && !inv.Unlocked && inv.Sequence == sequence {
		view.Offer(ctx, key, view.Stamp{Version: now.Version, At: read.At}, inv)
	}
}

// Reuse gives the latest listing of a VG to the context's view, unless that has one.
func (ct *Catalog) Reuse(ctx context.Context, vg string) {
	if inv := ct.cached(vg); inv != nil {
		view.Offer(ctx, report{ct, "volumes", vg}, ct.stamp(vg), inv)
	}
}

func (ct *Catalog) lockTypeOf(ctx context.Context, name string) (string, error) {
	vgs, err := ct.Groups(ctx)
	if err != nil {
		return "", api.Errorf(executor.KindOf(err), "cannot read volume group %s: %v", name, err)
	}
	for _, vg := range vgs {
		if vg.Name == name {
			return vg.LockType, nil
		}
	}
	return "", nil
}

// Inventory returns the volumes of a managed VG, sorted by name.
func (ct *Catalog) Inventory(ctx context.Context, vg string) ([]model.Volume, error) {
	inv, err := ct.List(ctx, vg)
	if err != nil || inv == nil {
		return nil, err
	}
	return inv.volumes(), nil
}

func (inv *Listing) volumes() []model.Volume { return slices.Clone(inv.sorted) }

// Lookup finds a managed volume by "vg/lv".
func (ct *Catalog) Lookup(ctx context.Context, name string) (model.Volume, error) {
	if err := ct.Signals.AwaitReady(ctx); err != nil {
		return model.Volume{}, err
	}
	return ct.ResolveName(ctx, name)
}

// ResolveName is Lookup without waiting for the first pass.
func (ct *Catalog) ResolveName(ctx context.Context, name string) (model.Volume, error) {
	vg, lv, err := lvm.SplitName(strings.TrimPrefix(name, "/dev/"))
	if err != nil {
		return model.Volume{}, err
	}
	inv, err := ct.List(ctx, vg)
	if err != nil {
		return model.Volume{}, err
	}
	if inv == nil {
		return model.Volume{}, MissingVG(vg)
	}
	ours, err := ct.Scope.Manages(vg, inv.lockType)
	if err != nil {
		return model.Volume{}, err
	}
	v, found := inv.ByName[lv]
	if !ours && (found || inv.lockType == "none") {
		return model.Volume{}, api.Errorf(api.KindOutOfScope, "volume group %s is not managed by virtlvm (lock type %s); see [scope] in virtlvm.toml", vg, inv.lockType)
	}
	if !found {
		return model.Volume{}, api.Errorf(api.KindNotFound, "volume %s does not exist in volume group %s", lv, vg)
	}
	return v, nil
}

// FindByID finds a volume by name and verifies its UUIDs.
func (ct *Catalog) FindByID(ctx context.Context, name, vgUUID, lvUUID string) (model.Volume, error) {
	v, err := ct.ResolveName(ctx, name)
	if err == nil && v.ID != (model.VolumeID{VG: vgUUID, LV: lvUUID}) {
		err = api.Errorf(api.KindLocking, "%s is a different volume on %s (UUID %s, expected %s)", v.Name(), ct.Host, v.ID.LV, lvUUID)
	}
	return v, err
}

// FindLocked finds a volume in metadata that was read under LVM's lock.
func (ct *Catalog) FindLocked(ctx context.Context, vg, lv string) (model.Volume, bool, error) {
	inv, err := ct.List(RequireFresh(ctx), vg)
	if err != nil {
		return model.Volume{}, false, err
	}
	if inv == nil {
		return model.Volume{}, false, MissingVG(vg)
	}
	if inv.Holder != "" {
		return model.Volume{}, false, api.NewError(api.KindLocking, inv.Holder)
	}
	if inv.Unlocked {
		return model.Volume{}, false, api.Errorf(api.KindLocking, "volume group %s could only be read without its lock; its metadata may be out of date", vg)
	}
	v, found := inv.ByName[lv]
	return v, found, nil
}

// MissingVGError is a not-found error for a VG that LVM does not see on this host. Its volumes may still exist.
type MissingVGError struct{ err *api.Error }

func (e *MissingVGError) Error() string { return e.err.Error() }

func (e *MissingVGError) Unwrap() error { return e.err }

// MissingVG returns a MissingVGError.
func MissingVG(vg string) error {
	return &MissingVGError{api.Errorf(api.KindNotFound, "volume group %s was not found on this host", vg)}
}

// IsMissingVG reports whether err is a MissingVGError.
func IsMissingVG(err error) bool {
	var unseen *MissingVGError
	return errors.As(err, &unseen)
}

// IsGone reports whether err proves that a volume does not exist.
func IsGone(err error) bool {
	return api.KindOf(err) == api.KindNotFound && !IsMissingVG(err)
}

// BackingOf returns the UUID of a volume's backing image according to its tags.
func BackingOf(v model.Volume) string {
	uuid, _ := v.HasTagOf(model.TagBacking)
	return uuid
}

// Children returns the overlays of a volume in all managed VGs, according to their tags.
func (ct *Catalog) Children(ctx context.Context, v model.Volume) ([]model.Volume, error) {
	all, err := ct.ManagedVolumes(ctx)
	return slices.DeleteFunc(all, func(child model.Volume) bool { return BackingOf(child) != v.ID.LV }), err
}
