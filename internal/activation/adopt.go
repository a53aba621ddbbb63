package activation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/domain"
	"virtlvm/internal/guests"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// adopt gives holds to guests that run without them - they ran before virtlvm did, passed
// by break-glass, or were given a disk while running - and ends the holds of disks that
// were taken away. The ensure loop then takes what locks are missing; a refusal there is an
// alarm. all: also look at guests whose disks have not changed.
func (m *Manager) adopt(ctx context.Context, s sight, all bool) {
	ctx = withInventories(ctx)
	for _, uuid := range sortedKeys(s.ByUUID) {
		g := s.ByUUID[uuid]
		if g.Alive != guests.Alive {
			continue
		}
		topic := "guest " + g.Name
		doc, err := m.readStatus(g)
		if err != nil {
			m.problem(topic, err)
			continue
		}
		jobsDue := m.blockJobs.due(uuid, doc.key, doc.domain.HasJobs())
		if m.isAdopted(uuid, doc.key) && !all && !jobsDue {
			continue
		}
		err = m.adoptGuest(ctx, s, g, doc)
		m.problem(topic, err)
		if err == nil {
			m.setAdopted(uuid, doc.key)
		}
		if jobsDue {
			m.guardJobs(ctx, g, doc, err)
		}
	}
	for _, topic := range m.blockJobs.prune(s.ByUUID, m.Now()) {
		m.problem(topic, nil)
	}
	m.forgetAdopted(s.Snapshot)
}

// adoptNow adopts one running guest; see withInventories.
func (m *Manager) adoptNow(ctx context.Context, s sight, g guests.Guest) error {
	doc, err := m.readStatus(g)
	if err != nil {
		return err
	}
	return m.adoptGuest(ctx, s, g, doc)
}

// adoptGuest adopts what can be adopted, disk by disk: one that cannot be judged must not
// leave the others without protection.
func (m *Manager) adoptGuest(ctx context.Context, s sight, g guests.Guest, doc document) error {
	needs, unresolved, failed := m.needsOf(ctx, doc)
	m.mu.Lock()
	lacks := len(m.lacking(g.UUID, needs)) > 0
	m.mu.Unlock()
	a := adoption{guest: g, unresolved: unresolved}
	var err error
	if a.open, err = m.openUnnamed(ctx, g, needs); err == nil && lacks {
		if a.now, err = m.look(ctx); err == nil {
			a.lent, err = m.lentUnknown(ctx, g, needs, a.now)
		}
	}
	if err != nil {
		return fmt.Errorf("running guest %s is not protected: %w", show(g.Name), err)
	}
	m.mu.Lock()
	missing := m.lacking(g.UUID, needs)
	if m.inflight[g.UUID] > 0 || m.stale(s, g.UUID) || !lacks && len(missing) > 0 {
		m.mu.Unlock()
		m.Kick()
		return nil
	}
	last, known := m.adopted[g.UUID]
	a.sameDisks = !known || last == doc.key
	failed = errors.Join(failed, m.takeOver(&a, missing))
	if failed == nil {
		m.restoreRoles(&a, needs)
	}
	// Only a quiet guest's XML says what it has: jobs add and remove images on the way.
	if quiet(g) && failed == nil {
		m.letGoOf(&a, needs)
	}
	m.mu.Unlock()
	m.persist(ctx, a.change)
	if failed != nil {
		return fmt.Errorf("ALARM: running guest %s is not fully protected: %w", show(g.Name), failed)
	}
	return nil
}

// needsOf returns the volumes that a running guest uses, and whether any of its paths could not be resolved.
func (m *Manager) needsOf(ctx context.Context, doc document) (needs []model.Need, unresolved bool, failed error) {
	var placed []located
	for i, w := range m.walks(doc.domain) {
		disk := doc.domain.Disks[i]
		if disk.Job.Type == domain.JobBackup && len(m.jobTargets(doc.domain.UUID, disk)) == 0 {
			continue // unmanaged, or a command holds the target and releases it
		}
		// libvirt lists the chains that it knows, and their headers may change, so only other chains are read.
		for more := true; more; {
			found, err := m.next(ctx, []walk{w})
			if err != nil {
				failed = errors.Join(failed, err)
				break
			}
			placed = append(placed, found...)
			more = len(found) > 0 && disk.Device == domain.DeviceQEMUArg
		}
	}
	needs, err := mergeNeeds(placed)
	unresolved = slices.ContainsFunc(placed, func(im located) bool { return im.Err != nil || im.absent })
	return needs, unresolved, errors.Join(failed, err)
}

// adoption is what is known of a running guest when its holds are brought in line with its disks.
type adoption struct {
	guest      guests.Guest
	open       []model.Hold // see openUnnamed
	unresolved bool         // a path could not be resolved, and could be any volume in open
	sameDisks  bool         // as at the last look, or that is not known
	now        local        // where it lacks a hold
	lent       model.Grant  // see lentUnknown
	change     store.HoldChange
}

// takeOver gives a running guest the holds that it lacks. It must be called with m.mu held.
func (m *Manager) takeOver(a *adoption, missing []model.Need) (failed error) {
	for _, n := range missing {
		err := m.renamedUnder(n, a.open, a.sameDisks)
		if err == nil {
			err = m.adoptionConflict(a.guest.UUID, n)
		}
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		h := model.Hold{
			Owner: a.guest.UUID, Guest: a.guest.Name, Volume: n.Volume.ID, LockLV: n.Volume.LockLV, Name: n.Volume.Name(), Role: n.Role, Mode: n.Mode(),
			Phase: model.PhaseHeld, BootID: m.BootID, Attempt: model.Attempt{Seen: true, AnsweredMillis: m.uptimeMillis()}, Since: m.Now().UnixMilli(),
		}
		if old := m.holds[holdKey{h.Owner, h.Volume}]; old.Phase == model.PhaseHeld {
			h.Claim = old.Claim
		}
		if a.lent.Peer != "" && h.Mode == model.ModeEX && a.now.ofVolume(n.Volume).Lock == model.ModeSH {
			h.Phase, h.Grant = model.PhaseLent, a.lent
		}
		m.holds[holdKey{h.Owner, h.Volume}] = h
		a.change.Put = append(a.change.Put, h)
		m.Log.Info("adopted a volume of a running guest", "guest", h.Guest, "volume", h.Name, "mode", h.Mode, "shared_with", a.lent.Peer)
	}
	return failed
}

// restoreRoles gives the targets of finished jobs the role that they now have, so that the base of a commit becomes
// shared again. It must be called with m.mu held.
func (m *Manager) restoreRoles(a *adoption, needs []model.Need) {
	for _, n := range needs {
		k := holdKey{a.guest.UUID, n.Volume.ID}
		h := m.holds[k]
		if h.Phase != model.PhaseHeld || h.Role != model.RoleMirror || n.Role == h.Role {
			continue
		}
		h.Role, h.Mode = n.Role, n.Mode()
		m.holds[k] = h
		a.change.Put = append(a.change.Put, h)
		// After a pivot, the hold of the operator who prepared the target would block migration and restart.
		k.owner = model.OwnerOperator
		if prepared, ok := m.holds[k]; ok && prepared.Role.Mode() == model.ModeEX {
			delete(m.holds, k)
			a.change.Delete = append(a.change.Delete, prepared)
		}
	}
}

// letGoOf ends the holds of a running guest on volumes that it needs no more. It must be called with m.mu held.
func (m *Manager) letGoOf(a *adoption, needs []model.Need) {
	for k, h := range m.holds {
		needed := slices.ContainsFunc(needs, func(n model.Need) bool { return n.Volume.ID == k.volume }) ||
			a.unresolved && slices.ContainsFunc(a.open, func(o model.Hold) bool { return o.Volume == k.volume })
		if k.owner != a.guest.UUID || needed || h.Phase != model.PhaseHeld || !h.Attempt.Seen || !m.inScope(h) {
			continue
		}
		m.Log.Info("a running guest no longer has a volume", "guest", h.Guest, "volume", h.Name)
		h.Phase, h.Since = model.PhaseEnding, m.Now().UnixMilli()
		m.holds[k] = h
		a.change.Put = append(a.change.Put, h)
	}
}

// lentUnknown is for a guest that a migration has paused, and that shares with another host a volume which
// it should have for itself: what was left over here, and the journal has lost. Its volumes count as lent to that host,
// so that it is asked before this guest has them again; see checkLeftover.
func (m *Manager) lentUnknown(ctx context.Context, g guests.Guest, needs []model.Need, now local) (model.Grant, error) {
	shared := map[string][]model.Volume{}
	byMigration := g.State == "paused" && slices.Contains([]string{"migration", "post-copy", "post-copy failed"}, g.Reason)
	for _, n := range needs {
		if v := n.Volume; byMigration && quiet(g) && n.Mode() == model.ModeEX && !now.claimed[v.VG] && now.ofVolume(v).Lock == model.ModeSH {
			shared[v.VG] = append(shared[v.VG], v)
		}
	}
	for _, vg := range sortedKeys(shared) {
		holders, err := m.holdersOf(ctx, vg, shared[vg])
		if err != nil {
			return model.Grant{}, err
		}
		for _, v := range shared[vg] {
			for _, h := range holders[v.LockLV] {
				if !h.Self {
					return newGrant(g.Job, h.Label()), nil
				}
			}
		}
	}
	return model.Grant{}, nil
}

// openUnnamed are the holds of a running guest on volumes that its disks name no more, and that are open.
func (m *Manager) openUnnamed(ctx context.Context, g guests.Guest, needs []model.Need) ([]model.Hold, error) {
	left := slices.DeleteFunc(m.holdsOf(g.UUID), func(h model.Hold) bool {
		named := slices.ContainsFunc(needs, func(n model.Need) bool { return n.Volume.ID == h.Volume })
		return named || h.Phase == model.PhaseEnding || !h.Attempt.Seen || !m.inScope(h)
	})
	if len(left) == 0 {
		return nil, nil
	}
	counts, err := m.LVM.OpenCounts(ctx)
	return slices.DeleteFunc(left, func(h model.Hold) bool { return counts[h.Volume.DMUUID()] == 0 }), err
}

// renamedUnder refuses to take a volume for a disk of a running guest that has another one open in its place:
// somebody has renamed that, and the guest goes on with it. open are those that its disks name no more; a disk
// was not exchanged if the disks are the same as ever, or that is not known. What another has as well is open
// in any case, and says nothing. It must be called with m.mu held.
func (m *Manager) renamedUnder(n model.Need, open []model.Hold, same bool) error {
	for _, h := range open {
		others := false
		for k, o := range m.holds {
			others = others || k.volume == h.Volume && k.owner != h.Owner && o.Phase != model.PhaseEnding
		}
		if !others && h.Volume.VG == n.Volume.ID.VG && (same || h.Name == n.Volume.Name()) {
			return api.NewError(api.KindLocking, fmt.Sprintf("%s is not the volume that it was started with (uuid %s), which somebody has renamed; give that its name back, or shut the guest down", n.Volume.Name(), h.Volume.LV))
		}
	}
	return nil
}

// lacking are the needs of a guest for which it has no hold. It must be called with m.mu held.
func (m *Manager) lacking(owner string, needs []model.Need) (missing []model.Need) {
	for _, n := range needs {
		h, ok := m.holds[holdKey{owner, n.Volume.ID}]
		if !ok || h.Phase == model.PhaseEnding || !h.Mode.Covers(n.Mode()) || !h.Role.Mode().Covers(n.Role.Mode()) {
			missing = append(missing, n)
		}
	}
	return missing
}

func (m *Manager) inScope(h model.Hold) bool {
	vg, _, _ := strings.Cut(h.Name, "/")
	return m.Settings().Scope(vg)
}

func (m *Manager) isAdopted(uuid, key string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, ok := m.adopted[uuid]
	return ok && last == key
}

func (m *Manager) setAdopted(uuid, key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.adopted[uuid] = key
}

func (m *Manager) forgetAdopted(snap guests.Snapshot) {
	m.mu.Lock()
	for uuid := range m.adopted {
		if _, ok := snap.ByUUID[uuid]; !ok {
			delete(m.adopted, uuid)
		}
	}
	maps.DeleteFunc(m.parsed, func(uuid string, _ document) bool {
		_, ok := snap.ByUUID[uuid]
		return !ok
	})
	running := map[string]bool{}
	for _, g := range snap.ByUUID {
		running["guest "+g.Name] = true
	}
	m.mu.Unlock()
	m.solved("guest ", running)
}

// quiet: libvirt is doing nothing with the guest that could change its disks.
func quiet(g guests.Guest) bool {
	return (g.Job.Async == "" || g.Job.Async == "none") && (g.Job.Type == "" || g.Job.Type == "none") && !g.BlockJobs
}
