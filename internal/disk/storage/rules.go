package storage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Operation is what a command does to a volume. Operations can be combined.
type Operation uint

// Operations.
const (
	Clone        Operation = 1 << iota // create an overlay above it
	Grow                               // of a stopped or running guest
	Shrink                             // of a stopped guest
	Copy                               // byte for byte
	Convert                            // copy the guest-visible data into another format
	Relocate                           // the copy gets a path in another directory
	Move                               // offline
	MoveLive                           // by a block copy
	SnapshotLive                       // by a backup job
	Attach                             // to a guest
	Write                              // let a guest write it
	Overwrite                          // erase it, or copy over it
	Delete
	Protect   // mark it as a template
	Unprotect // let guests write a former template
	Flatten   // copy its backing chain into it

	// interpret are the operations that depend on understanding the image.
	interpret = Clone | Grow | Shrink | Copy | Convert | Move | MoveLive | SnapshotLive | Attach | Protect | Flatten
	// invalidate are the operations after which an idle volume no longer has its content.
	invalidate = Shrink | Move | Overwrite | Delete | Unprotect
)

// rule refuses operations that cannot preserve a property.
type rule struct {
	refused Operation
	kind    api.Kind
	// has completes the sentence "VOLUME ...", or returns "" if the volume lacks the property.
	has    func(Volume) string
	remedy remedy
}

// rules is the table in docs/reference/storage.md. The first refusal is reported.
func rules() []rule {
	const inUse, unsupported = api.KindInUse, api.KindUnsupported
	return []rule{
		{
			^Operation(0), inUse, clusterRecord,
			say("it is removed by itself with the last backup policy and excluded disk, once the guests of a cluster shutdown have been started"),
		},
		{(interpret | Overwrite) &^ (Grow | Flatten), inUse, Volume.PendingCopy, finishCopy},
		{^Operation(0), inUse, guestRecord, removeRecord},
		{Delete | Overwrite | Shrink, inUse, ofProtectedGuest, freeFromProtectedGuest},
		{Delete, inUse, unlessReplaced(snapshotLayer), deleteSnapshots},
		{Move | MoveLive, inUse, snapshotLayer, moveWithSnapshots},
		{invalidate&^Delete | Protect | Flatten, inUse, snapshotLayer, deleteSnapshots},
		{Move, inUse, unusedLayer, releaseLayer},
		{invalidate | Grow | MoveLive | Write | Flatten, inUse, overlaid, flattenDependents},
		{invalidate | Grow | MoveLive | Write | Flatten, inUse, usedAs(api.PartBacking), flattenDependents},
		{invalidate | MoveLive | Protect, inUse, unlessReplaced(leftoverLayer), releaseLayer},
		{
			invalidate | Grow | MoveLive | Write | SnapshotLive | Protect | Flatten, inUse, usedAs(api.PartData, api.PartDevice),
			say("remove that device from the guest first"),
		},
		{Grow | Shrink | Move | MoveLive | Overwrite | Write, inUse, frozen, useCurrentVolume},
		{invalidate | Grow | Protect | Flatten | Write, inUse, saved, resume},
		{invalidate | Grow | Protect | Flatten | Write, inUse, savedAccordingToRecord, resume},
		{Clone, inUse, shareable, say("its writes would corrupt an overlay; detach that disk first")},
		{Delete, inUse, usedAs(api.PartDisk), detach},
		{Delete, inUse, registeredAs(api.PartDisk), detach},
		{invalidate, inUse, registeredAs(api.PartBacking), flattenDependents},
		{invalidate, inUse, registeredAs(api.PartData, api.PartDevice), say("remove that device from the guest first")},
		{Delete, inUse, inSnapshot, deleteNamingSnapshot},
		{invalidate, api.KindUnknown, unreadableRecord, say("make that record readable first")},
		{invalidate | MoveLive, api.KindUnknown, usedAs(api.PartUnreadableDefinition), say("repair or remove that definition")},
		{invalidate, api.KindUnknown, usedAs(api.PartUnreadableChain), say("make that image readable, or remove it from the guest")},
		{interpret | Overwrite, unsupported, unrecognisedXML, say("remove that from the definition, or use the tools of libvirt and LVM")},
		{interpret | Overwrite, unsupported, unrecognisedImage, copyBytes},
		{interpret | Overwrite, unsupported, external, say("convert it to a self-contained image with 'qemu-img convert' first")},
		{Convert, unsupported, encrypted, say("changing its format would write clear text; keep the format")},
		{Clone, unsupported, encrypted, copyEncrypted},
		{Clone | Attach, unsupported, encryptedBacking, say("declare the disk with its <backingStore> and secrets in the guest's XML instead")},
		{
			SnapshotLive | Convert, unsupported, plainAboveEncrypted,
			say("a flattened copy would be clear text; copy it while the guest is shut off, and keep the format"),
		},
		{Flatten, unsupported, plainAboveEncrypted, say("flattening it would store that data as clear text; keep the backing image")},
		{
			Flatten, unsupported, overlaySnapshots,
			say("they would lose the data of the backing image; delete them with 'virsh snapshot-delete' first"),
		},
		{MoveLive, unsupported, snapshots, say("a block copy would drop them; shut down the guest, or delete them with 'virsh snapshot-delete'")},
		{
			Convert, unsupported, snapshots,
			say("changing its format would drop them; keep the format, or delete them with 'virsh snapshot-delete'"),
		},
		{Shrink, unsupported, snapshots, say("delete them with 'virsh snapshot-delete' first")},
		{Grow, unsupported, v2Snapshots, say("upgrade the image with 'qemu-img amend -o compat=1.1' first")},
		{
			Convert, unsupported, bitmaps,
			say("changing its format would drop them; keep the format, or delete them with 'virsh checkpoint-delete'"),
		},
		{Relocate, unsupported, relativeBacking, say("store the absolute path with 'qemu-img rebase -u' first")},
	}
}

// Obstacle returns the first property that rules out an operation, as the end of the sentence "VOLUME ...", or "". It
// returns the refusal instead if that property cannot be determined.
func (v Volume) Obstacle(op Operation) (string, error) {
	for _, r := range rules() {
		if op&r.refused == 0 {
			continue
		}
		if property := r.has(v); property != "" && r.kind != api.KindUnknown {
			return property, nil
		}
	}
	return "", v.Check(op)
}

// Check returns nil if the operation preserves every property of the volume and harms none of its dependents.
func (v Volume) Check(op Operation) error {
	for _, r := range rules() {
		if op&r.refused == 0 {
			continue
		}
		if property := r.has(v); property != "" {
			return api.Errorf(r.kind, "%s %s; %s", v.Name(), property, r.remedy(v))
		}
	}
	running := slices.ContainsFunc(v.Uses, func(u api.VolumeUse) bool { return u.Running })
	switch {
	case v.Incomplete != nil && (op&invalidate != 0 || op&Grow != 0 && !running):
		return v.Incomplete
	case v.FormatErr != nil && op&interpret&^Copy != 0: // a byte-for-byte copy is right in any format
		return v.FormatErr
	case v.HeaderErr != nil && op&interpret != 0:
		return api.Errorf(api.KindBadRequest, "%s: %v; check the image and its declared format", v.Name(), v.HeaderErr)
	}
	if op&(Delete|Overwrite) != 0 && v.Dispensable != nil {
		if err := v.Dispensable(); err != nil {
			return err
		}
	}
	return v.checkLink(op)
}

func when(has bool, format string, args ...any) string {
	if !has {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

func usedAs(parts ...api.Part) func(Volume) string {
	return func(v Volume) string {
		u, ok := v.Use(parts...)
		return when(ok, "%s", Describe(u))
	}
}

func clusterRecord(v Volume) string {
	return when(v.HasTag(model.TagRecord+model.ClusterRecord), "contains the backup policies or other settings of the cluster")
}

func guestRecord(v Volume) string {
	uuid, ok := v.HasTagOf(model.TagRecord)
	return when(ok, "contains the record of guest %s", uuid)
}

func snapshotLayer(v Volume) string {
	if !v.InSnapshots() {
		return ""
	}
	guest, _ := v.HasTagOf(model.TagLayer)
	return "belongs to the snapshots of guest " + cmp.Or(v.records().Layer, guest)
}

// unusedLayer keeps a layer where its record will find it. No record would list a copy.
func unusedLayer(v Volume) string {
	guest := v.UnusedBy()
	return when(guest != "", "is an unused layer that a snapshot command of guest %s has left", guest)
}

// leftoverLayer is a separate step, because the record may be in a volume group that this host lacks.
func leftoverLayer(v Volume) string {
	guest, tagged := v.HasTagOf(model.TagLayer)
	return when(tagged, "is tagged as a layer of guest %s, but is in none of its recorded snapshots", guest)
}

func frozen(v Volume) string {
	return when(v.Frozen(), "is an outdated layer that a snapshot has frozen")
}

func overlaid(v Volume) string {
	return when(len(v.Overlays) > 0, "is a backing image of %s", strings.Join(v.Overlays[:min(3, len(v.Overlays))], ", "))
}

func saved(v Volume) string {
	for _, u := range v.Uses {
		if u.Saved && u.Part != api.PartUnreadableChain {
			return fmt.Sprintf("%s and has a managed-save image there (see %s)",
				Describe(u), api.AdviseOn(u.Host, "virsh managedsave-remove %s", u.Guest))
		}
	}
	return ""
}

func shareable(v Volume) string {
	for _, u := range v.Uses {
		if u.Part == api.PartDisk && u.Role == string(model.RoleShareable) {
			return Describe(u) + ", and is shareable"
		}
	}
	return ""
}

func unrecognisedXML(v Volume) string {
	for _, u := range v.Uses {
		if u.Part == api.PartDisk && u.Problem != "" {
			return fmt.Sprintf("%s with %s, which virtlvm does not recognise", Describe(u), u.Problem)
		}
	}
	return ""
}

func unrecognisedImage(v Volume) string {
	what := v.Image.Header.Unrecognised
	switch image := v.Image; {
	case image.Format != Raw && image.Format != Qcow2:
		what = "an image in format " + image.Format
	case image.Encryption.Format != "" && image.Encryption.Format != LUKS:
		what = "encryption format " + image.Encryption.Format
	case image.Sliced:
		what = "an image in a <slice>"
	}
	return when(what != "", "has %s, which virtlvm does not support", what)
}

func external(v Volume) string {
	return when(v.Image.DataFile != "" || v.Image.Header.External, "keeps its data in the external data file %q", v.Image.DataFile)
}

func encrypted(v Volume) string { return when(v.Image.Encrypted(), "is encrypted") }

func encryptedBacking(v Volume) string {
	return when(slices.ContainsFunc(v.Backing, Layer.Encrypted), "has an encrypted backing image")
}

func plainAboveEncrypted(v Volume) string {
	return when(!v.Image.Encrypted(), "%s", encryptedBacking(v))
}

func snapshots(v Volume) string {
	return when(v.Image.Header.Snapshots > 0, "has internal snapshots (%d)", v.Image.Header.Snapshots)
}

func overlaySnapshots(v Volume) string { return when(len(v.Backing) > 0, "%s", snapshots(v)) }

func v2Snapshots(v Volume) string {
	return when(slices.Contains(v.Image.Header.Options, OptionV2), "%s", snapshots(v))
}

func bitmaps(v Volume) string {
	foreign := v.Image.Header.Bitmaps
	for _, b := range v.Bitmaps {
		if b.Own() {
			foreign--
		}
	}
	return when(foreign > 0, "has dirty bitmaps (%d)", foreign)
}

func relativeBacking(v Volume) string {
	name := v.Image.Header.Backing
	return when(len(v.Backing) > 0 && name != "" && name[0] != '/' && !strings.Contains(name, v.Backing[0].Path),
		"refers to its backing image by the relative name %q, which would be wrong at the destination", name)
}

// unlessReplaced exempts a top layer that a restore has replaced from a rule. No snapshot reads it, and it may be destroyed.
func unlessReplaced(has func(Volume) string) func(Volume) string {
	return func(v Volume) string {
		if uuid, _ := v.HasTagOf(model.TagLayer); v.HasTag(model.TagReplaced+uuid) && v.HasTag(model.TagSuperseded) && !v.Frozen() {
			return ""
		}
		return has(v)
	}
}
