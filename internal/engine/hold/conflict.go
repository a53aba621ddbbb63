package hold

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/message"
)

// Conflict returns an error if another owner on this host prevents a need: a writable volume has one owner. LVM cannot
// enforce that, because its locks belong to the host. a is the state of the volume.
func (s Set) Conflict(owner string, n model.Need, a model.Actual) error {
	for h := range s.All() {
		if h.Volume == n.Volume.ID && excludes(h, owner, n, a) {
			return s.refusal(h, owner)
		}
	}
	return nil
}

// excludes reports whether a hold keeps an owner from using the same volume.
func excludes(h model.Hold, owner string, n model.Need, a model.Actual) bool {
	// A guest and the command that moves its disk count as one owner.
	isOwn := h.Owner == owner || model.Together(h.Owner, owner)
	// A retained lock has no user.
	isRetained := h.Owner == model.OwnerRetained && h.Phase == model.PhaseHeld
	// A releasing hold counts until its volume is inactive, because that may still be open.
	isReleased := h.Phase == model.PhaseEnding && a.Is(model.ModeOff)
	if isOwn || isRetained || isReleased {
		return false
	}
	return exclusive(h, n) && !Yields(h, owner, n)
}

// refusal explains to an owner why a hold excludes it.
func (s Set) refusal(h model.Hold, owner string) error {
	if model.IsProcess(h.Owner) {
		return HeldByProcess(h, s.env.Host)
	}
	if h.Owner == model.OwnerOperator {
		return api.Errorf(api.KindHeld, "%s is held on this host by an operator (virtlvm volume activate); run %s first",
			h.Name, api.Advise("virtlvm volume deactivate %s", h.Name))
	}
	if key, _, ok := model.CommandOf(h.Owner); ok {
		return api.Errorf(api.KindHeld, "%s is held on this host (%s) by command %s; wait for the command to finish, or cancel it (see %s)",
			h.Name, s.env.Host, key, api.Advise("virtlvm command list"))
	}
	if h.Phase == model.PhaseEnding {
		return api.Errorf(api.KindInUse, "%s of stopped guest %s has not been released on this host yet; see %s and try again",
			h.Name, message.Quote(h.Guest), api.Advise("virtlvm status"))
	}
	advice := "stop that guest"
	if !model.IsProcess(owner) {
		advice += ", or detach the disk from one of the two guests"
	}
	return api.Errorf(api.KindHeld, "%s is used on this host (%s) by guest %s as a %s disk; %s", h.Name, s.env.Host, message.Quote(h.Guest), h.Role, advice)
}

// HeldByProcess returns the refusal for a volume that a program of `virtlvm run` holds on a host.
func HeldByProcess(h model.Hold, host string) error {
	if h.Phase == model.PhaseEnding {
		return api.Errorf(api.KindInUse, "%s has not been released on %s since %s exited and may still be open; see %s and try again",
			h.Name, host, h.Subject(), api.Advise("virtlvm status"))
	}
	return api.Errorf(api.KindHeld, "%s is held on %s by %s; wait for that program to exit", h.Name, host, h.Subject())
}

// Pinned returns an error if a process holds one of a guest's volumes exclusively, which prevents its migration.
func (t *Table) Pinned(guest string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := Set{t.env, t.holds}
	for h := range s.All() {
		if model.IsProcess(h.Owner) && h.Wanted() == model.ModeEX {
			if _, used := s.Get(guest, h.Volume); used {
				return HeldByProcess(h, s.env.Host)
			}
		}
	}
	return nil
}

// exclusive reports whether the hold or the need admits no other user.
func exclusive(h model.Hold, n model.Need) bool {
	return n.Role.Mode() == model.ModeEX || h.Role.Mode() == model.ModeEX
}

// Yields reports whether a conflicting hold admits another owner, provided that the volume is closed. An operator
// activates a volume for a guest or a program. A program admits a guest that it starts itself, as virt-install does; see
// YieldingPrograms. A program that only reads admits no writer, and the target of a block job must have been prepared exclusively.
func Yields(h model.Hold, owner string, n model.Need) bool {
	switch {
	case n.Role == model.RoleMirror && h.Wanted() != model.ModeEX:
		return false
	case model.IsProcess(h.Owner):
		return model.IsGuest(owner) && h.Role.Mode() == model.ModeEX
	}
	isGuestOrProcess := model.IsGuest(owner) || model.IsProcess(owner)
	return h.Owner == model.OwnerOperator && isGuestOrProcess && exclusive(h, n)
}

// YieldingPrograms returns the holds of programs that would yield to the needs of a guest, except on the volumes that it has
// already. The caller must refuse the guest unless each of these programs has asked for it.
func (t *Table) YieldingPrograms(guest string, needs []model.Need) (all []model.Hold) {
	t.View(func(s Set) {
		for h := range s.All() {
			if !model.IsProcess(h.Owner) || h.Phase == model.PhaseEnding {
				continue
			}
			own, hasHold := s.Get(guest, h.Volume)
			isAdmitted := hasHold && own.Phase != model.PhaseEnding
			yields := slices.ContainsFunc(needs, func(n model.Need) bool { return n.Volume.ID == h.Volume && Yields(h, guest, n) })
			if yields && !isAdmitted {
				all = append(all, h)
			}
		}
	})
	return all
}

// TakeOver deletes and returns the operator's hold that a guest's need replaces. That hold would otherwise block the
// guest's migration, and its next start on another host. A block job only borrows its target.
func (tx *Tx) TakeOver(owner string, n model.Need) (model.Hold, bool) {
	h, ok := tx.Get(model.OwnerOperator, n.Volume.ID)
	isGuestsDisk := model.IsGuest(owner) && n.Role != model.RoleMirror
	if !ok || !isGuestsDisk || !exclusive(h, n) {
		return model.Hold{}, false
	}
	tx.Delete(h)
	return h, true
}
