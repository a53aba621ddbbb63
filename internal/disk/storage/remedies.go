package storage

import (
	"cmp"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// mostNamed is the number of objects that a refusal names.
const mostNamed = 3

// useCurrentDisk is the remedy for a layer that a snapshot has frozen.
const useCurrentDisk = "use the current disk of the guest"

// remedy says how to remove the property of a rule. The commands in it have the names that are known.
type remedy func(Volume) api.Text

// say returns a remedy that has no command to paste.
func say(text string) remedy {
	return func(Volume) api.Text { return api.Text{Message: text} }
}

// guestOf returns the guest of the first use that is selected.
func (v Volume) guestOf(selected func(Volume, api.VolumeUse) bool) string {
	if uses := v.allUses(selected); len(uses) > 0 {
		return uses[0].Guest
	}
	return "GUEST"
}

// allUses returns the selected uses on the hosts, or else those in the records.
func (v Volume) allUses(selected func(Volume, api.VolumeUse) bool) []api.VolumeUse {
	unselected := func(u api.VolumeUse) bool { return !selected(v, u) }
	if uses := slices.DeleteFunc(slices.Clone(v.Uses), unselected); len(uses) > 0 {
		return uses
	}
	return slices.DeleteFunc(slices.Clone(v.records().Registered), unselected)
}

func isDisk(_ Volume, u api.VolumeUse) bool    { return u.Part == api.PartDisk }
func isBacking(_ Volume, u api.VolumeUse) bool { return u.Part == api.PartBacking }
func isSaved(_ Volume, u api.VolumeUse) bool   { return u.Saved && u.Part != api.PartUnreadableChain }

func isWrittenDisk(v Volume, u api.VolumeUse) bool {
	return isDisk(v, u) && model.Role(u.Role).Writes()
}

func isProtected(v Volume, u api.VolumeUse) bool {
	return u.Problem == "" && slices.Contains(v.records().Protected, u.UUID)
}

// isProtectedData excludes what a protected guest merely reads, such as an ISO image or a template.
func isProtectedData(v Volume, u api.VolumeUse) bool {
	isBorrowed := !v.InSnapshots() && (isBacking(v, u) || isReadDisk(v, u))
	return isProtected(v, u) && !isBorrowed
}

func isReadDisk(v Volume, u api.VolumeUse) bool { return isDisk(v, u) && !isWrittenDisk(v, u) }

// freeFromProtectedGuest leaves the protection on unless the volume has the guest's own data.
func freeFromProtectedGuest(v Volume) api.Text {
	switch {
	case len(v.allUses(isProtectedData)) > 0:
		return api.Textf("first turn that off with %s", api.Advise("virtlvm guest set %s --unprotect", v.guestOf(isProtectedData)))
	case len(v.allUses(isReadDisk)) > 0:
		return api.Textf("first eject or detach it with %s",
			api.Advise("virtlvm guest detach %s %s --persistent", v.guestOf(isReadDisk), v.Name()))
	}
	return flattenDependents(v)
}

// forEach lists the commands for the first few arguments.
func forEach(arguments []string, advise func(argument string) api.Remedy) api.Text {
	var text api.Text
	separator := ""
	for _, argument := range arguments[:min(len(arguments), mostNamed)] {
		text = api.Textf("%s%s%s", text, separator, advise(argument))
		separator = " and "
	}
	if more := len(arguments) - mostNamed; more > 0 {
		return api.Textf("%s, and likewise for %d more", text, more)
	}
	return text
}

// detach names the volume, not the target. If the definition is outdated, the target stands for another volume by now.
// A retired volume can be attached on purpose, but only read-only.
func detach(v Volume) api.Text {
	if v.Retired() && len(v.allUses(isWrittenDisk)) > 0 {
		return api.Textf("that definition is outdated, so first run %s", api.Advise("virtlvm snapshot repair %s", v.guestOf(isWrittenDisk)))
	}
	return api.Textf("first detach it with %s, or delete the whole guest",
		api.Advise("virtlvm guest detach %s %s --persistent", v.guestOf(isDisk), v.Name()))
}

// flattenDependents frees a backing image. It names disks where it can, because the top layer is what must be flattened.
func flattenDependents(v Volume) api.Text {
	if v.Frozen() && v.InSnapshots() {
		return api.Text{Message: useCurrentDisk}
	}
	flatten := func(disk string) api.Remedy { return api.Advise("virtlvm volume flatten %s", disk) }
	var disks []string
	for _, u := range v.allUses(isBacking) {
		disks = append(disks, u.Guest+":"+u.Target)
	}
	if len(disks) > 0 {
		return api.Textf("first make each disk independent with %s (for a file, 'virsh blockpull'), or remove it from its guest",
			forEach(api.SortedSet(disks), flatten))
	}
	if len(v.LeftoverOverlays) > 0 {
		remove := func(overlay string) api.Remedy { return api.Advise("virtlvm volume delete %s", overlay) }
		return api.Textf("first delete the leftovers with %s", forEach(v.LeftoverOverlays, remove))
	}
	return api.Textf("first delete the overlays, or make them independent with %s", forEach(v.Overlays, flatten))
}

func deleteSnapshots(v Volume) api.Text {
	r := v.records()
	if len(r.Snapshots) == 0 { // they are unreadable, or the first is being created
		guest, _ := v.HasTagOf(model.TagLayer)
		return api.Textf("see %s", api.Advise("virtlvm snapshot list %s", cmp.Or(r.Layer, guest)))
	}
	remove := func(snapshot string) api.Remedy {
		return api.Advise("virtlvm snapshot delete %s %s", r.Layer, snapshot)
	}
	return api.Textf("first delete them with %s", forEach(r.Snapshots, remove))
}

// moveWithSnapshots is for a layer that cannot move alone.
func moveWithSnapshots(v Volume) api.Text {
	guest := v.records().Layer
	if guest == "" { // its record is unreadable, or the first snapshot is being created
		return deleteSnapshots(v)
	}
	if uses := slices.Concat(v.allUses(isDisk), v.allUses(isBacking)); len(uses) > 0 {
		return api.Textf("move the disk with them: %s", api.Advise("virtlvm guest move %s --disk %s --to-vg VG", guest, uses[0].Target))
	}
	return api.Textf("move the guest with them: %s", api.Advise("virtlvm guest move %s --to-vg VG", guest))
}

// useCurrentVolume is for a frozen volume. One that a snapshot command has frozen must stay so, even if that command has not ended.
func useCurrentVolume(v Volume) api.Text {
	if _, isLayer := v.HasTagOf(model.TagLayer); isLayer {
		return api.Text{Message: useCurrentDisk}
	}
	return api.Textf("use the guest's current volume or, if nothing depends on this one, run %s",
		api.Advise("virtlvm volume template --undo %s", v.Name()))
}

// releaseLayer is for a layer that no snapshot reads.
func releaseLayer(v Volume) api.Text {
	if guest := v.UnusedBy(); guest != "" {
		return api.Textf("remove it with %s", api.Advise("virtlvm snapshot repair %s", guest))
	}
	return api.Textf("to make it an ordinary volume, run %s", api.Advise("virtlvm volume flatten %s", v.Name()))
}

func deleteNamingSnapshot(v Volume) api.Text {
	r := v.records()
	return api.Textf("first delete that snapshot with %s", api.Advise("virtlvm snapshot delete %s %s", r.SnapshotGuest, r.Snapshot))
}

func removeRecord(v Volume) api.Text {
	if v.HasTag(model.TagRegistered) {
		return api.Text{Message: "that guest is registered, and cannot start without it; it is removed with the guest"}
	}
	uuid, _ := v.HasTagOf(model.TagRecord)
	return api.Textf("it is removed by itself once that guest has no snapshots, no restore to undo and no registration; "+
		"if the guest is gone, run %s", api.Advise("virtlvm snapshot repair %s", uuid))
}

func resume(v Volume) api.Text {
	return api.Textf("start the guest with %s, and add --discard-saved to give up its saved memory",
		api.Advise("virtlvm guest start %s", v.guestOf(isSaved)))
}

func finishCopy(v Volume) api.Text {
	return api.Textf("wait until the data has been copied or, if the guest is shut off, copy it with %s",
		api.Advise("virtlvm volume flatten %s", v.Name()))
}

func copyBytes(v Volume) api.Text {
	return api.Textf("%s copies it byte for byte, and deleting it with --zero erases it",
		api.Advise("virtlvm volume copy %s VG/LV --from-format raw", v.Name()))
}

func copyEncrypted(v Volume) api.Text {
	return api.Textf("an overlay would store clear text; use %s instead", api.Advise("virtlvm volume copy %s VG/LV", v.Name()))
}
