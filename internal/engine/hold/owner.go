package hold

import (
	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Idle reports whether a hold has no running user: it is an operator's or a retained one.
func Idle(h model.Hold) bool {
	return h.Owner == model.OwnerOperator || h.Owner == model.OwnerRetained
}

// IsCommand reports whether a long-running command or a program of `virtlvm run` owns a hold.
func IsCommand(h model.Hold) bool {
	_, _, ok := model.CommandOf(h.Owner)
	return ok || model.IsProcess(h.Owner)
}

// UseOf returns the api.Use value that describes a hold.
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
