package all

import (
	"cmp"
	"context"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// rights states who may submit each command type. For one that needs root, it completes the sentence "only root may".
// Rights to files and options depend on the arguments, and are checked by each type.
func rights() map[string]string {
	const members, changeVG = "", "change a volume group"
	return map[string]string{
		api.KindBackupCreate:       members,
		api.KindBackupDelete:       members,
		api.KindBackupExclude:      members,
		api.KindBackupList:         members,
		api.KindBackupPolicyDelete: "delete a backup policy",
		api.KindBackupPolicySet:    "set a backup policy, because it runs as root",
		api.KindBackupPrune:        members,
		api.KindBackupRestore:      "restore a backup, because its guest definition can grant access to any file on the host",
		api.KindBackupTest:         "test a backup, because that runs its guest definition",
		api.KindBackupVerify:       members,
		api.KindClusterBalance:     members,
		api.KindClusterSelftest:    "run the self-test, because it restores a backup",
		api.KindClusterShutdown:    members,
		api.KindClusterStart:       members,
		api.KindGuestAttach:        members,
		api.KindGuestClone:         members,
		api.KindGuestCreate:        members,
		api.KindGuestDelete:        members,
		api.KindGuestDetach:        members,
		api.KindGuestImport:        members,
		api.KindGuestMigrate:       members,
		api.KindGuestMove:          members,
		api.KindGuestReboot:        members,
		api.KindGuestRegister:      members,
		api.KindGuestRename:        members,
		api.KindGuestResetState:    members,
		api.KindGuestResolve:       members,
		api.KindGuestSet:           members,
		api.KindGuestStart:         members,
		api.KindGuestStop:          members,
		api.KindGuestUnregister:    members,
		api.KindHADisable:          members,
		api.KindHAEnable:           members,
		api.KindHostDrain:          members,
		api.KindHostRemove:         "remove a host",
		api.KindHostRestore:        members,
		api.KindSnapshotCreate:     members,
		api.KindSnapshotDelete:     members,
		api.KindSnapshotRepair:     members,
		api.KindSnapshotRevert:     members,
		api.KindVGCreate:           changeVG,
		api.KindVGEvacuate:         changeVG,
		api.KindVGExtend:           changeVG,
		api.KindVGGrow:             changeVG,
		api.KindVGReduce:           changeVG,
		api.KindVGRemove:           changeVG,
		api.KindVolumeCompact:      members,
		api.KindVolumeCopy:         members,
		api.KindVolumeCreate:       members,
		api.KindVolumeDelete:       members,
		api.KindVolumeErase:        members,
		api.KindVolumeExport:       members,
		api.KindVolumeFlatten:      members,
		api.KindVolumeImport:       members,
		api.KindVolumeMove:         members,
		api.KindVolumePVMove:       changeVG,
		api.KindVolumeRelocate:     members,
		api.KindVolumeResize:       members,
		api.KindVolumeSnapshot:     members,
		api.KindVolumeTemplate:     members,
	}
}

// restrict enforces the rights. A type without stated rights needs root.
func restrict(all map[string]command.Kind) map[string]command.Kind {
	stated := rights()
	for name, kind := range all {
		if action, found := stated[name]; !found || action != "" {
			all[name] = rootOnly{kind.(typed), cmp.Or(action, "run "+name)}
		}
	}
	return all
}

// typed is what deps.Typed returns.
type typed interface {
	command.Kind
	command.Placer
	command.Tender
}

type rootOnly struct {
	typed
	action string
}

// Plan implements command.Kind.
func (k rootOnly) Plan(ctx context.Context, args json.RawMessage) (command.Plan, error) {
	if !command.ByRoot(ctx) {
		return command.Plan{}, deps.RootOnly("%s", k.action)
	}
	return k.typed.Plan(ctx, args)
}
