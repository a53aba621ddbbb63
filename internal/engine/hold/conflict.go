package hold

import (
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/model"
)

// Conflict returns an error if another local owner prevents a need: a writable volume has one owner. A releasing hold
// counts until its volume is inactive, because it may still be open.
func (s Set) Conflict(owner string, n model.Need, a model.Actual) error {
	for h := range s.All() {
		if h.Volume != n.Volume.ID || h.Owner == owner || model.Together(h.Owner, owner) || h.Owner == model.OwnerRetained && h.Phase == model.PhaseHeld || h.Phase == model.PhaseEnding && a.Is(model.ModeOff) {
			continue
		}
		if n.Role.Mode() != model.ModeEX && h.Role.Mode() != model.ModeEX {
			continue
		}
		if h.Owner == model.OwnerOperator {
			return api.NewError(api.KindHeld, fmt.Sprintf("%s is held on this host by an operator (virtlvm volume activate); run 'virtlvm volume deactivate %s' first", h.Name, h.Name))
		}
		if key, _, ok := model.CommandOf(h.Owner); ok {
			return api.NewError(api.KindHeld, fmt.Sprintf("%s is held on this host (%s) by command %s; wait for the command to finish, or cancel it (see 'virtlvm command list')", h.Name, s.env.Host, key))
		}
		if h.Phase == model.PhaseEnding {
			return api.NewError(api.KindInUse, fmt.Sprintf("%s of stopped guest %s has not been released on this host yet; see 'virtlvm status' and try again", h.Name, message.Quote(h.Guest)))
		}
		return api.NewError(api.KindHeld, fmt.Sprintf("%s is used on this host (%s) by guest %s as a %s disk; stop that guest, or detach the disk from one of the two guests", h.Name, s.env.Host, message.Quote(h.Guest), h.Role))
	}
	return nil
}
