package activation

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/locking"
)

// checkContent refuses to start a guest from an incomplete or outdated volume. A test compares it with model.Tags.
// guestName goes into the remedies, and is empty if the user of the volume is not a guest.
func checkContent(v model.Volume, role model.Role, guestName string) error {
	var named any = guestName
	if guestName == "" {
		named = api.Literal("GUEST") // a placeholder, not a name
	}
	// This is no remedy, because the hook cannot tell whether that very command is being refused.
	const afterHostFailure = " (if a host failed during a command, virtlvm guest start completes or undoes that first, unlike virsh start)"

	if guest, ok := v.HasTagOf(model.TagRecord); ok && role != model.RoleMirror {
		return api.Errorf(api.KindUnsupported, "%s contains the record of guest %s and cannot be used as a disk", v.Name(), guest)
	}
	if v.Frozen() && (role == model.RoleWritable || role == model.RoleShareable) {
		return api.Errorf(api.KindHeld, "%s is an outdated layer: a snapshot froze it, and newer data is in an overlay; "+
			"run %s or, if virsh took the snapshot, copy the definition from the host that took it%s",
			v.Name(), api.Advise("virtlvm snapshot repair %s", named), afterHostFailure)
	}
	if v.HasTag(model.TagCompacting) {
		return api.Errorf(api.KindHeld, "%s is being compacted; if that was interrupted, run %s",
			v.Name(), api.Advise("virtlvm volume compact %s", v.Name()))
	}
	if key, ok := v.HasTagOf(model.TagIncomplete); ok {
		return api.Errorf(api.KindHeld, "%s is incomplete: command %s is still writing to it or has failed; check the command with %s%s",
			v.Name(), key, api.Advise("virtlvm command list"), afterHostFailure)
	}
	if l, leaving := v.Leaving(); leaving && role != model.RoleReadOnly {
		return api.Errorf(api.KindHeld, "%s may be out of date: command %s is moving its guest to %s or was interrupted; "+
			"%s finds out while that host is up; to give up whatever the guest has written there, run %s",
			v.Name(), l.Command, l.To, api.Advise("virtlvm guest start %s", named),
			api.Advise("lvchange --deltag %s --deltag %s %s", model.TagSuperseded, l.Tag(), v.Name()))
	}
	if v.HasTag(model.TagSuperseded) && role != model.RoleReadOnly { // an administrator may recover files from it
		return api.Errorf(api.KindHeld,
			"%s is tagged %s: its data was moved to another volume and this copy is out of date; update the disk with %s%s",
			v.Name(), model.TagSuperseded, api.Advise("virsh edit %s", named), afterHostFailure)
	}
	return nil
}

// checkUnchangedSinceSave refuses volumes that another host has locked since the guest was saved, because resuming with
// stale caches would corrupt them. Readers cannot be distinguished from writers. Volumes without a lock of their own
// are not checked.
func (aq *Acquirer) checkUnchangedSinceSave(ctx context.Context, t Request, needs []model.Need) error {
	for _, n := range needs {
		v := n.Volume
		history, ok := aq.Locks.For(v.VG).(locking.OwnerHistory)
		hasOwnLock := v.HasLock() && v.LockLV == v.ID.LV
		mustBeUnchanged := n.Role == model.RoleWritable && !v.HasTag(model.TagAnyMemory)
		if !ok || !hasOwnLock || !mustBeUnchanged {
			continue
		}
		last, self, err := history.LastOwner(ctx, v)
		if err != nil {
			return api.Errorf(api.KindLocking, "cannot determine whether another host has used %s since the guest was saved: %v; "+
				"try again, or discard the saved state with %s and start the guest",
				v.Name(), err, api.Advise("virsh managedsave-remove %s", t.Guest))
		}
		if !self {
			holders, err := aq.Locks.Holders(ctx, v)
			if err == nil && slices.ContainsFunc(holders, func(h model.Holder) bool { return !h.Self }) {
				return aq.Locks.ExplainHeld(ctx, v)
			}
			return api.Errorf(api.KindInUse, "%s has held %s since the guest was saved on this host and may have modified it, "+
				"so restoring the saved state could corrupt the volume; run %s and start the guest again (if %s was only read there, "+
				"or only shared for a migration that failed before the save, run %s instead)",
				last, v.Name(), api.Advise("virsh managedsave-remove %s", t.Guest), v.Name(),
				api.Advise("lvchange --addtag %s %s", model.TagAnyMemory, v.Name()))
		}
	}
	return nil
}
