package hold

import (
	"virtlvm/internal/api"
	"virtlvm/internal/model"
)

// Idle: an operator's hold, or one for nobody; both end when an operator says so.
func Idle(h model.Hold) bool {
	return h.Owner == model.OwnerOperator || h.Owner == model.OwnerRetained
}

func IsCommand(h model.Hold) bool {
	_, _, ok := model.CommandOf(h.Owner)
	return ok
}

func UseOf(h model.Hold) string {
	switch {
	case h.Phase == model.PhaseEnding:
		return api.UseEnding
	case h.Owner == model.OwnerRetained:
		return api.UseRetained
	case h.Owner == model.OwnerOperator:
		return api.UseOperator
	case !model.IsGuest(h.Owner):
		return api.UseCommand
	}
	return api.UseGuest
}
