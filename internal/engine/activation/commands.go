package activation

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
)

// Commands holds volumes on behalf of long-running commands.
type Commands struct {
	Signals    *env.Signals
	Holds      *hold.Table
	Locks      *locking.Locks
	Observer   *inventory.Observer
	Catalog    *inventory.Catalog
	Verifier   *Verifier
	Reconciler *Reconciler
	Acquirer   *Acquirer
	Layers     *layers.Guard
	Links      *layers.Links
}

// Owner identifies a long-running command. Its key is the cause of the journal rows written on its behalf.
type Owner struct {
	Key string
	// Guest is the UUID of the guest, if any, that may hold the same volumes because the command moves its disk.
	Guest string
	// Compacts lets the volumes that the command creates take from the reserve of their VG, because they replace larger ones.
	Compacts bool
}

// ID returns the owner of the command's holds.
func (w Owner) ID() string { return model.CommandOwner(w.Key, w.Guest) }

// Context attributes the work done under ctx to the command.
func (w Owner) Context(ctx context.Context) context.Context {
	return executor.WithCause(ctx, &executor.Cause{Text: "command " + w.Key})
}

// CatchUp tags what virsh has done to the disks of a command's guest, if the command is about to take its first hold.
func (co *Commands) CatchUp(ctx context.Context, w Owner) error {
	if w.Guest == "" || model.IsRegistry(w.ID()) || slices.Contains(co.Holding(), w.Key) {
		return nil
	}
	return co.Layers.CatchUp(ctx, w.Guest)
}

// Holding returns the keys of the commands that hold volumes on this host.
func (co *Commands) Holding() []string {
	keys := map[string]bool{}
	for _, h := range co.Holds.Where(func(h model.Hold) bool { return h.Phase != model.PhaseEnding }) {
		if key, _, ok := model.CommandOf(h.Owner); ok {
			keys[key] = true
		}
	}
	return slices.Sorted(maps.Keys(keys))
}

// Free returns nil if the command could acquire the volume now, or an error that names the holder. It reserves nothing.
func (co *Commands) Free(ctx context.Context, w Owner, v model.Volume, role model.Role) error {
	return co.FreeFor(ctx, w.ID(), v, role)
}

// StartNeeds returns the volumes that a definition declares, unless the hook would refuse one of them regardless of its lock.
func (co *Commands) StartNeeds(ctx context.Context, dom *domain.Domain) ([]model.Need, error) {
	found, err := co.Acquirer.Resolver.Next(ctx, co.Acquirer.Resolver.Walks(dom))
	if err != nil {
		return nil, err
	}
	needs, err := inventory.MergeNeeds(found)
	for _, n := range needs {
		if _, leaving := n.Volume.Leaving(); leaving { // the guest is migrating, or its start begins with a recovery
			continue
		}
		if err := checkContent(n.Volume, n.Role, dom.Name); err != nil {
			return nil, err
		}
	}
	return needs, err
}

// FreeFor is Free for any owner, such as a guest.
func (co *Commands) FreeFor(ctx context.Context, owner string, v model.Volume, role model.Role) error {
	refusals, err := co.FreeEach(ctx, owner, []model.Volume{v}, role)
	return cmp.Or(err, refusals[v.ID])
}

// FreeEach is FreeFor for several volumes, with one query for each VG. It returns the error of each volume that has one.
func (co *Commands) FreeEach(ctx context.Context, owner string, vols []model.Volume, role model.Role) (map[model.VolumeID]error, error) {
	now, err := co.Observer.Observe(ctx)
	if err != nil {
		return nil, err
	}
	refusals := map[model.VolumeID]error{}
	protected := map[string][]model.Volume{} // by VG
	for _, v := range vols {
		if err := co.freeHere(ctx, owner, model.Need{Volume: v, Role: role}, now); err != nil {
			refusals[v.ID] = err
		} else if co.Locks.For(v.VG).Protects(v) {
			protected[v.VG] = append(protected[v.VG], v)
		}
	}

	excludes := func(h model.Holder) bool { return !h.Self && (h.Mode == model.ModeEX || role.Mode() == model.ModeEX) }
	for _, vg := range slices.Sorted(maps.Keys(protected)) {
		// A listing is cheaper than sanlock's tool, and what it can miss makes Acquire fail.
		holders, err := co.Locks.HoldersOf(ctx, vg, protected[vg], locking.Hints{Listing: true})
		if err != nil {
			return nil, err
		}
		for _, v := range protected[vg] {
			if slices.ContainsFunc(holders[v.LockLV], excludes) {
				refusals[v.ID] = co.Locks.ExplainHeld(ctx, v)
			}
		}
	}
	return refusals, nil
}

// freeHere is the part of FreeFor that concerns this host.
func (co *Commands) freeHere(ctx context.Context, owner string, need model.Need, now inventory.Observation) (err error) {
	if err := now.Usable(need.Volume.VG); err != nil {
		return err
	}
	if err := co.Verifier.refuseUnmanagedUsers(ctx, owner, []model.Need{need}, now); err != nil {
		return err
	}
	co.Holds.View(func(holds hold.Set) { err = holds.Conflict(owner, need, now.OfVolume(need.Volume)) })
	return err
}

// Acquire acquires a volume for a command, requesting it from a host that merely retains it. It is idempotent, and returns
// the metadata as read under the lock. A new exclusive lock empties the command's view, so that every check before an
// irreversible step reads what is true under that lock.
func (co *Commands) Acquire(ctx context.Context, w Owner, name string, role model.Role) (model.Volume, error) {
	if err := co.CatchUp(ctx, w); err != nil {
		return model.Volume{}, err
	}
	ctx = w.Context(view.ForDecision(ctx))
	return untilUnchanged(ctx, func() (model.Volume, error) { return co.lookupAndAcquire(ctx, w, name, role) })
}

func (co *Commands) lookupAndAcquire(ctx context.Context, w Owner, name string, role model.Role) (model.Volume, error) {
	v, err := co.Catalog.Lookup(ctx, name)
	if err != nil {
		return v, err
	}
	if err := co.Layers.CheckDecided(v); err != nil {
		return v, err
	}
	if co.hasJustAcquired(ctx, w, v, role) {
		return co.lookupAcquired(ctx, w, name, role)
	}
	held := slices.ContainsFunc(co.Holds.HoldsOf(v.ID), func(h model.Hold) bool {
		return h.Phase == model.PhaseHeld && h.Mode == model.ModeEX
	})
	request := Request{Owner: w.ID(), ListsAgain: !held && role.Mode() == model.ModeEX}
	err = co.Acquirer.acquireOne(ctx, request, v, role)
	if request.ListsAgain {
		view.Refresh(ctx)
	}
	if err != nil {
		return v, err
	}
	co.NoteAcquired(ctx, w, v)
	return co.lookupAcquired(ctx, w, name, role)
}

// acquisition is the key under which a view notes that a command's lock has been read back.
type acquisition struct {
	owner  string
	volume model.VolumeID
}

// NoteAcquired notes in the context's view that the locks of a command have just been read back.
func (co *Commands) NoteAcquired(ctx context.Context, w Owner, vols ...model.Volume) {
	for _, v := range vols {
		view.Offer(ctx, acquisition{w.ID(), v.ID}, view.Stamp{At: co.Catalog.Uptime()}, true)
	}
}

// hasJustAcquired reports whether a command still has the exclusive hold that the same step has acquired. A lease outlasts
// a view by far, so it need not be confirmed again.
func (co *Commands) hasJustAcquired(ctx context.Context, w Owner, v model.Volume, role model.Role) bool {
	_, noted := view.Peek[bool](ctx, acquisition{w.ID(), v.ID}, view.Stamp{At: co.Catalog.Uptime()})
	return noted && slices.ContainsFunc(co.Holds.HoldsOf(v.ID), func(h model.Hold) bool {
		isExclusive := h.Phase == model.PhaseHeld && h.Mode == model.ModeEX
		return h.Owner == w.ID() && isExclusive && h.Role == role
	})
}

// AcquireAll acquires volumes exclusively, with one activation per VG. It is idempotent. The caller must list them again,
// because they may have changed before they were locked.
func (co *Commands) AcquireAll(ctx context.Context, w Owner, vols []model.Volume) error {
	err := co.acquireEachVG(ctx, w, vols)
	view.Refresh(ctx)
	if err == nil {
		co.NoteAcquired(ctx, w, vols...)
	}
	return err
}

func (co *Commands) acquireEachVG(ctx context.Context, w Owner, vols []model.Volume) error {
	needs := map[string][]model.Need{}
	for _, v := range vols {
		needs[v.VG] = append(needs[v.VG], model.Need{Volume: v, Role: model.RoleMirror})
	}
	for _, vg := range slices.Sorted(maps.Keys(needs)) {
		if _, err := co.Acquirer.acquireContended(w.Context(ctx), Request{Owner: w.ID(), ListsAgain: true}, vg, needs[vg]); err != nil {
			return err
		}
	}
	return nil
}

// ReleaseHolds releases the holds of a command and waits for the deactivation. After an error, reconciliation continues to
// retry. A command without holds does not wait for the initial scan, which hangs if the SAN does.
func (co *Commands) ReleaseHolds(ctx context.Context, key string) error {
	if co.Holds.Loaded() && len(co.commandVGs(key)) == 0 {
		return nil
	}
	if err := co.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	ctx = Owner{Key: key}.Context(ctx)
	its := func(h model.Hold) bool { k, _, ok := model.CommandOf(h.Owner); return ok && k == key }
	co.Links.Prepare(ctx, key, co.Holds.Where(its))
	co.Holds.ApplyWhere(ctx, hold.Release, its)
	for _, vg := range slices.Sorted(maps.Keys(co.commandVGs(key))) {
		co.Reconciler.ReconcileVG(ctx, vg)
		// udev briefly opens a device after a writer has closed it.
		left := co.Holds.Where(func(h model.Hold) bool { return its(h) && h.VG() == vg })
		if len(left) > 0 && co.Verifier.MustBeClosed(ctx, left[0].Target()) == nil {
			co.Reconciler.ReconcileVG(ctx, vg)
		}
	}
	for _, names := range co.commandVGs(key) {
		return api.Errorf(api.KindInUse, "cannot deactivate %s on this host yet; see %s",
			strings.Join(names, ", "), api.Advise("virtlvm status"))
	}
	return nil
}

// FirstLink returns the link tag that ReleaseHolds would give a new overlay with the tags of v, if any. A command saves an lvchange
// if it adds that tag when it completes the volume.
func (co *Commands) FirstLink(ctx context.Context, w Owner, v model.Volume) []string {
	own := co.Holds.Where(func(h model.Hold) bool { return h.Owner == w.ID() && h.Volume == v.ID })
	mayChangeStill := w.Guest != "" // as by a pivot
	if mayChangeStill || len(own) == 0 || inventory.BackingOf(v) == "" || len(v.TagsWith(model.TagLink)) > 0 {
		return nil
	}
	tags, err := co.Links.FirstLink(ctx, w.Key, own[0], v)
	tolerate.Log(ctx, "determine the backing image of a new volume", err) // ReleaseHolds tries again, and warns
	return tags
}

// ReleaseVolume releases a command's hold on the volume with an LV name. Reconciliation retries a failed deactivation.
func (co *Commands) ReleaseVolume(ctx context.Context, w Owner, lv string) {
	own := func(h model.Hold) bool { return h.Owner == w.ID() && h.Target().LV == lv }
	for _, h := range co.Holds.Where(own) {
		co.Holds.ApplyWhere(w.Context(ctx), hold.Release, own)
		co.Reconciler.ReconcileVG(w.Context(ctx), h.VG())
	}
}

// commandVGs returns the names of the volumes that a command holds, by VG.
func (co *Commands) commandVGs(key string) map[string][]string {
	all := map[string][]string{}
	for h := range co.Holds.All() {
		if k, _, ok := model.CommandOf(h.Owner); ok && k == key {
			vg := h.VG()
			all[vg] = append(all[vg], h.Name)
		}
	}
	return all
}

// RetainVolume converts a command's hold into a retained one: the volume stays exclusive here until it is needed. It is
// idempotent.
func (co *Commands) RetainVolume(ctx context.Context, w Owner, v model.Volume) {
	co.Links.Prepare(w.Context(ctx), w.Key, co.Holds.Where(func(h model.Hold) bool { return h.Owner == w.ID() && h.Volume == v.ID }))
	co.Holds.Commit(ctx, func(tx *hold.Tx) {
		h, ok := tx.Get(w.ID(), v.ID)
		isExclusive := ok && h.Phase == model.PhaseHeld && h.Mode == model.ModeEX
		if isExclusive && !co.Signals.ShuttingDown.Load() {
			tx.Retain(h)
		}
	})
}
