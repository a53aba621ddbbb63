package deps

import (
	"encoding/json"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// copyKinds are the commands that can work on a running guest for long.
var copyKinds = []string{
	api.KindBackupCreate, api.KindGuestClone, api.KindGuestMove, api.KindSnapshotDelete, api.KindVolumeExport, api.KindVolumeFlatten,
	api.KindVolumeMove, api.KindVolumePVMove, api.KindVolumeRelocate, api.KindVolumeSnapshot,
}

// CopiesDisksOf reports whether a command copies the disks of a guest that stays on this host. A move to another host takes it away.
func CopiesDisksOf(c command.Command, uuid string) bool {
	var args api.GuestMoveArgs
	changesHost := json.Unmarshal(c.Args, &args) == nil && args.ToHost != "" && args.ToHost != c.Executor
	return slices.Contains(copyKinds, c.Kind) && !changesHost && TargetsGuest(c, uuid)
}

// TargetsGuest reports whether a guest is among the targets of a command.
func TargetsGuest(c command.Command, uuid string) bool {
	return slices.ContainsFunc(c.Targets, func(t command.Target) bool { return t.Volume == GuestTarget(uuid, "").Volume })
}
