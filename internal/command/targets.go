package command

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// GuestTarget is a guest as a target of a command.
func GuestTarget(uuid, name string) Target {
	return Target{Volume: model.VolumeID{LV: uuid}, Name: name}
}

// VolumeTarget is a volume as a target of a command.
func VolumeTarget(v model.Volume, shared bool) Target {
	return Target{Volume: v.ID, Name: v.Name(), Shared: shared}
}

// PlannedTarget is the target for a volume that does not exist yet. Its names take the place of UUIDs.
func PlannedTarget(name string) Target {
	vg, lv, _ := strings.Cut(name, "/")
	return Target{Volume: model.VolumeID{VG: vg, LV: "name " + lv}, Name: name}
}

// TargetsGuest reports whether a guest is among the targets of a command.
func TargetsGuest(c Command, uuid string) bool {
	return slices.ContainsFunc(c.Targets, func(t Target) bool { return t.Volume == GuestTarget(uuid, "").Volume })
}

// copyKinds are the commands that can work on a running guest for long.
var copyKinds = []string{
	api.KindBackupCreate, api.KindGuestClone, api.KindGuestMove, api.KindSnapshotDelete, api.KindVolumeExport, api.KindVolumeFlatten,
	api.KindVolumeMove, api.KindVolumePVMove, api.KindVolumeRelocate, api.KindVolumeSnapshot,
}

// CopiesDisksOf reports whether a command copies the disks of a guest that stays on this host. A move to another host takes it away.
func CopiesDisksOf(c Command, uuid string) bool {
	var args api.GuestMoveArgs
	changesHost := json.Unmarshal(c.Args, &args) == nil && args.ToHost != "" && args.ToHost != c.Executor
	return slices.Contains(copyKinds, c.Kind) && !changesHost && TargetsGuest(c, uuid)
}

// IsScheduledBackup reports whether a command is the backup of a policy, which repeats it after an interruption.
func IsScheduledBackup(c Command) bool {
	var args api.BackupCreateArgs
	return c.Kind == api.KindBackupCreate && json.Unmarshal(c.Args, &args) == nil && args.Scheduled != nil
}

// IsYieldingBackup reports whether a command is a backup that gives way to its guest: that of a policy, or that of a delegate, who
// must not keep a host from being drained.
func IsYieldingBackup(c Command) bool {
	isDelegated := c.Kind == api.KindBackupCreate && CallerIn(c.Cause).delegate != nil
	return isDelegated || IsScheduledBackup(c)
}

// GivesWay reports, in the plan of a type that preempts backups, whether this host runs a scheduled backup of a guest that the command
// would interrupt. That is false for a submission, which is planned after the interruption.
func (m *Manager) GivesWay(ctx context.Context, uuid string) bool {
	backsUpGuest := func(c Command) bool { return TargetsGuest(c, uuid) && IsYieldingBackup(c) }
	return !IsSubmitted(ctx) && slices.ContainsFunc(m.Executing(ctx), backsUpGuest)
}
