package deps

import (
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/managedlv"
)

// Unreplaced is managedlv.Unreplaced.
//
//go:fix inline
func Unreplaced(v model.Volume, planned model.VolumeID) error {
	return managedlv.Unreplaced(v, planned)
}

// CheckComplete is managedlv.CheckComplete.
//
//go:fix inline
func CheckComplete(v model.Volume) error {
	return managedlv.CheckComplete(v)
}
