package hold

import (
	"iter"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
)

// Key identifies a hold.
type Key struct {
	Owner  string
	Volume model.VolumeID
}

// KeyOf returns the key of a hold.
func KeyOf(h model.Hold) Key { return Key{h.Owner, h.Volume} }

// Set gives read access to the holds. It is valid only during Table.View or Table.Update.
type Set struct {
	env   *env.Env
	holds map[Key]model.Hold
}

// All iterates over the holds in no particular order.
func (s Set) All() iter.Seq[model.Hold] { return maps.Values(s.holds) }

// Get returns the hold of an owner on a volume.
func (s Set) Get(owner string, volume model.VolumeID) (model.Hold, bool) {
	h, ok := s.holds[Key{owner, volume}]
	return h, ok
}

// Tx changes holds in memory and collects the changes for the journal.
type Tx struct {
	Set
	change journal.HoldChange
}

func (tx *Tx) now() int64 { return tx.env.Now().UnixMilli() }

// New returns a hold for a need. Apply stores it.
func (tx *Tx) New(owner, guest string, n model.Need) model.Hold {
	return model.Hold{
		Owner: owner, Guest: guest, Volume: n.Volume.ID, LockLV: n.Volume.LockLV, Name: n.Volume.Name(),
		Role: n.Role, Mode: n.Mode(), BootID: tx.env.BootID, Since: tx.now(), Position: n.Position(owner),
	}
}

// Apply stores h with the effect of an event and returns the stored hold. It is the only way to change the state of
// a hold, and does nothing if the event does not apply to the current state.
func (tx *Tx) Apply(e Event, h model.Hold) model.Hold {
	t, current := transitions[e], tx.holds[KeyOf(h)]
	if t.from != nil && !slices.Contains(t.from, StateOf(current)) {
		return current
	}
	t.apply(tx, &h)
	tx.put(h)
	return h
}

// Amend stores the name, role, mode and claim of an existing hold. Its state is unaffected.
func (tx *Tx) Amend(h model.Hold) {
	if current, ok := tx.holds[KeyOf(h)]; ok {
		current.Name, current.Role, current.Mode, current.Claim = h.Name, h.Role, h.Mode, h.Claim
		tx.put(current)
	}
}

// Place stores the position of an existing hold.
func (tx *Tx) Place(key Key, p model.Position) {
	if current, ok := tx.holds[key]; ok && current.Position != p {
		current.Position = p
		tx.put(current)
	}
}

func (tx *Tx) put(h model.Hold) {
	tx.holds[KeyOf(h)] = h
	if n := len(tx.change.Put); n > 0 && KeyOf(tx.change.Put[n-1]) == KeyOf(h) {
		tx.change.Put = tx.change.Put[:n-1]
	}
	tx.change.Put = append(tx.change.Put, h)
}

// Delete removes a hold without deactivating its volume.
func (tx *Tx) Delete(h model.Hold) {
	delete(tx.holds, KeyOf(h))
	tx.change.Delete = append(tx.change.Delete, h)
}

// Retain replaces a hold with one that keeps the lock without a user; see model.OwnerRetained.
func (tx *Tx) Retain(h model.Hold) {
	kept := tx.New(model.OwnerRetained, h.Guest, model.Need{Volume: h.Target(), Role: model.RoleWritable})
	kept.Mode, kept.Claim = h.Mode, h.Claim
	tx.Delete(h)
	tx.Apply(Acquire, kept)
}
