package storage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// mostNamed is the number of objects that a refusal names.
const mostNamed = 3

// useCurrentDisk is the remedy for a layer that a snapshot has frozen.
const useCurrentDisk = "use the current disk of the guest"

// remedy says how to remove the property of a rule. The commands in it have the names that are known.
type remedy func(Volume) string

// say returns a remedy in which {volume} stands for the volume.
func say(text string) remedy {
	return func(v Volume) string { return api.FillIn(text, strings.NewReplacer("{volume}", v.Name())) }
}

// sayFor is say for a remedy that also has the {guest} and {target} of the first use that is selected.
func sayFor(selected func(Volume, api.VolumeUse) bool, text string) remedy {
	return func(v Volume) string {
		for _, u := range v.allUses(selected) {
			return api.FillIn(text, strings.NewReplacer("{volume}", v.Name(), "{guest}", u.Guest, "{target}", u.Target))
		}
		return say(text)(v)
	}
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
func freeFromProtectedGuest(v Volume) string {
	switch {
	case len(v.allUses(isProtectedData)) > 0:
		return sayFor(isProtectedData, "first turn that off with 'virtlvm guest set {guest} --unprotect'")(v)
	case len(v.allUses(isReadDisk)) > 0:
		return sayFor(isReadDisk, "first eject or detach it with 'virtlvm guest detach {guest} {volume} --persistent'")(v)
	}
	return flattenDependents(v)
}

// forEach lists the commands for the first few arguments.
func forEach(arguments []string, advise func(argument string) string) string {
	var commands []string
	for _, argument := range arguments[:min(len(arguments), mostNamed)] {
		commands = append(commands, advise(argument))
	}
	text := strings.Join(commands, " and ")
	if more := len(arguments) - mostNamed; more > 0 {
		text += fmt.Sprintf(", and likewise for %d more", more)
	}
	return text
}

// detach names the volume, not the target. If the definition is outdated, the target stands for another volume by now.
// A retired volume can be attached on purpose, but only read-only.
func detach(v Volume) string {
	if v.Retired() && len(v.allUses(isWrittenDisk)) > 0 {
		return sayFor(isWrittenDisk, "that definition is outdated, so first run 'virtlvm snapshot repair {guest}'")(v)
	}
	return sayFor(isDisk, "first detach it with 'virtlvm guest detach {guest} {volume} --persistent', or delete the whole guest")(v)
}

// flattenDependents frees a backing image. It names disks where it can, because the top layer is what must be flattened.
func flattenDependents(v Volume) string {
	if v.Frozen() && v.InSnapshots() {
		return useCurrentDisk
	}
	flatten := func(disk string) string { return api.Advise("virtlvm volume flatten %s", disk).String() }
	var disks []string
	for _, u := range v.allUses(isBacking) {
		disks = append(disks, u.Guest+":"+u.Target)
	}
	if len(disks) > 0 {
		return "first make each disk independent with " + forEach(api.SortedSet(disks), flatten) +
			" (for a file, 'virsh blockpull'), or remove it from its guest"
	}
	if len(v.LeftoverOverlays) > 0 {
		remove := func(overlay string) string { return api.Advise("virtlvm volume delete %s", overlay).String() }
		return "first delete the leftovers with " + forEach(v.LeftoverOverlays, remove)
	}
	return "first delete the overlays, or make them independent with " + forEach(v.Overlays, flatten)
}

func deleteSnapshots(v Volume) string {
	r := v.records()
	if len(r.Snapshots) == 0 { // they are unreadable, or the first is being created
		guest, _ := v.HasTagOf(model.TagLayer)
		return "see " + api.Advise("virtlvm snapshot list %s", cmp.Or(r.Layer, guest)).String()
	}
	remove := func(snapshot string) string {
		return api.Advise("virtlvm snapshot delete %s %s", r.Layer, snapshot).String()
	}
	return "first delete them with " + forEach(r.Snapshots, remove)
}

// moveWithSnapshots is for a layer that cannot move alone.
func moveWithSnapshots(v Volume) string {
	guest := v.records().Layer
	if guest == "" { // its record is unreadable, or the first snapshot is being created
		return deleteSnapshots(v)
	}
	if uses := slices.Concat(v.allUses(isDisk), v.allUses(isBacking)); len(uses) > 0 {
		return "move the disk with them: " + api.Advise("virtlvm guest move %s --disk %s --to-vg VG", guest, uses[0].Target).String()
	}
	return "move the guest with them: " + api.Advise("virtlvm guest move %s --to-vg VG", guest).String()
}

// useCurrentVolume is for a frozen volume. One that a snapshot command has frozen must stay so, even if that command has not ended.
func useCurrentVolume(v Volume) string {
	if _, isLayer := v.HasTagOf(model.TagLayer); isLayer {
		return useCurrentDisk
	}
	return "use the guest's current volume or, if nothing depends on this one, run " +
		api.Advise("virtlvm volume template --undo %s", v.Name()).String()
}

// releaseLayer is for a layer that no snapshot reads.
func releaseLayer(v Volume) string {
	if guest := v.UnusedBy(); guest != "" {
		return "remove it with " + api.Advise("virtlvm snapshot repair %s", guest).String()
	}
	return "to make it an ordinary volume, run " + api.Advise("virtlvm volume flatten %s", v.Name()).String()
}

func deleteNamingSnapshot(v Volume) string {
	r := v.records()
	return "first delete that snapshot with " + api.Advise("virtlvm snapshot delete %s %s", r.SnapshotGuest, r.Snapshot).String()
}

func removeRecord(v Volume) string {
	if v.HasTag(model.TagRegistered) {
		return "that guest is registered, and cannot start without it; it is removed with the guest"
	}
	uuid, _ := v.HasTagOf(model.TagRecord)
	return "it is removed by itself once that guest has no snapshots, no restore to undo and no registration; if the guest is gone, run " +
		api.Advise("virtlvm snapshot repair %s", uuid).String()
}
