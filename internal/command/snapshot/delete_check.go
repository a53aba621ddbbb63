package snapshot

import (
	"cmp"
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// checkGuest refuses a deletion that the state of the guest does not allow.
func (k deletion) checkGuest(guest *subject, name string) error {
	if _, err := guest.snapshot(name); err != nil {
		return err
	}
	if pending := guest.Pending; pending != nil {
		if pending.Snapshot == name {
			return nil
		}
		return guest.checkNoDeletion()
	}
	if err := guest.checkDestroyable(); err != nil {
		return err
	}

	// The record goes with the last snapshot, and nothing would be left from which to update the definition on that host.
	down, mayBeThere := guest.downHost()
	if mayBeThere && guest.dom == nil && len(guest.Snapshots) == 1 {
		return refuse.InUse("guest %s may be defined only on %s, which is down; start that host, or first define the guest here with %s",
			guest.Guest, down, api.Advise("virtlvm snapshot repair %s", guest.Guest))
	}

	libvirtSnapshots, err := domain.CountSnapshots(filepath.Join(k.Dirs.Metadata, "snapshot"), guest.Guest)
	if err != nil {
		return err
	}
	if libvirtSnapshots > 0 {
		return refuse.InUse("guest %s also has libvirt snapshots, which a merge would invalidate; "+
			"remove them first with %s", guest.Guest, api.Advise("virsh snapshot-delete"))
	}

	if !guest.running {
		return nil
	}
	_, err = k.Local().Running(guest.Guest)
	return err
}

// downHost returns a host that is down and may have the current definition of the guest. A registered guest has none,
// because its definition is in its record.
func (s *subject) downHost() (host string, found bool) {
	down := s.current.Hosts.Down
	if len(down) == 0 || s.current.Registered {
		return "", false
	}
	return down[0], true
}

// checkSteps refuses a deletion before its first step if a later one would be refused.
func (k deletion) checkSteps(ctx context.Context, guest *subject, name string) error {
	k.recordPulls(ctx, guest)
	k.reclaim(ctx, guest)

	merged := guest.Clone()
	for _, step := range guest.Deletion(name) {
		if err := k.checkStep(ctx, guest, step, false); err != nil {
			return err
		}
		merged.Apply(name, step)
	}

	if guest.dom == nil {
		return nil
	}
	if err := k.Editor().CheckChains(ctx, guest.dom, merged.Images()); err != nil {
		return refuse.Unsupported("cannot merge snapshot %q of guest %s: %v", name, guest.Guest, err)
	}
	return nil
}

// checkStep verifies that a step affects nothing outside the guest's snapshots, and overwrites nothing newer. switching
// means that the deletion itself may have tagged the top layer as superseded.
func (k deletion) checkStep(ctx context.Context, guest *subject, step chain.Step, switching bool) error {
	if step.Commits() {
		return k.checkCommit(ctx, guest, step, switching)
	}

	_, err := k.describePrivate(ctx, guest, step.Top)
	if api.KindOf(err) == api.KindNotFound { // the layer to discard is gone already
		return nil
	}
	return err
}

// checkCommit checks a step that copies its top layer into its base.
func (k deletion) checkCommit(ctx context.Context, guest *subject, step chain.Step, switching bool) error {
	// The two refusals before cmp.Or take precedence over the errors of the descriptions.
	top, topErr := k.describePrivate(ctx, guest, step.Top)
	needsPivot := guest.hasOpen(step.Top.Path) && guest.Writable(step.Top.Path)
	if needsPivot && !switching {
		remedy := api.Textf("shut it down first")
		if err := k.PausedGuests().CheckPausedImage("merge the top layer of running guest "+guest.Guest, remedy); err != nil {
			return err
		}
	}
	below, baseErr := k.describePrivate(ctx, guest, step.Base)
	isOutdated := top.HasTag(model.TagReplaced+guest.UUID) && guest.Detached(step.Top.Path)
	if top.HeaderErr != nil && isOutdated {
		return refuse.InUse("cannot merge the outdated layer %s: %v; the guest does not use it, so remove it with %s first",
			top.Name(), top.HeaderErr, api.Advise("virtlvm volume delete %s", top.Name()))
	}
	if err := cmp.Or(topErr, baseErr, top.FormatErr, top.HeaderErr, below.FormatErr); err != nil {
		return err
	}

	if err := checkImages(top, below, switching); err != nil {
		return err
	}

	// QEMU has the key for the images that it has open. Any other access needs the passphrase.
	commitsOffline := !guest.hasOpen(step.Base.Path)
	hasSeveralOverlays := len(guest.Children(step.Top.Path)) > 1
	resizesRawBase := step.Base.Format == storage.Raw && below.VirtualSize() != top.VirtualSize()
	if commitsOffline || hasSeveralOverlays || resizesRawBase {
		_, err := k.passphraseOf(ctx, step.Top)
		return err
	}
	return nil
}

// checkImages refuses to commit top into below if that would lose or expose data.
func checkImages(top, below storage.Volume, switching bool) error {
	header := top.Image.Header
	switch {
	case baseMayBeNewer(top, below, switching):
		return refuse.InUse("%s may have been written after its overlay %s, so a merge could overwrite newer data; "+
			"if it was not, restore its tags with %s, and otherwise remove the overlay with %s",
			below.Name(), top.Name(),
			api.Advise("lvchange --addtag %s --addtag %s --deltag %s %s",
				model.TagFrozen, model.TagShared, model.TagModified, below.Name()),
			api.Advise("lvremove %s", top.Name()))
	case header.Snapshots > 0:
		return refuse.Unsupported("%s has internal snapshots, which a merge would lose; delete them first", top.Name())
	case header.Unrecognised != "" || header.External:
		feature := cmp.Or(header.Unrecognised, "an external data file")
		return refuse.Unsupported("cannot merge %s, which has %s; check it with %s", top.Name(), feature, api.Advise("qemu-img info"))
	case header.Size < below.Image.Header.Size:
		return refuse.Unsupported("%s was shrunk after the snapshot, so a merge would expose old data; grow it to %d bytes first",
			top.Name(), below.Image.Header.Size)
	}
	return nil
}

// baseMayBeNewer reports whether the tags show that a guest may have written the base of a commit after its overlay.
func baseMayBeNewer(top, below storage.Volume, switching bool) bool {
	if !below.Frozen() {
		return true
	}
	supersededByOthers := top.HasTag(model.TagSuperseded) && !switching
	return below.HasTag(model.TagModified) && supersededByOthers
}

// describePrivate describes a layer, and fails unless only the guest and its snapshots depend on it. If the volume exists,
// it returns the description with the error too.
func (k deletion) describePrivate(ctx context.Context, guest *subject, layer chain.Layer) (storage.Volume, error) {
	volume, err := k.requireVolume(ctx, layer)
	if err != nil {
		return storage.Volume{}, err
	}
	content := k.describeLayer(ctx, guest, volume, layer.Format)

	if volume.Template() {
		return content, refuse.InUse("%s is a template; if it is unused, run %s",
			layer.Volume, api.Advise("virtlvm volume template --undo %s", layer.Volume))
	}
	if guest.Writable(layer.Path) && volume.Frozen() { // something has put an overlay above it that the tree lacks
		if err := guest.checkUnrecordedOverlay(layer, content); err != nil {
			return content, err
		}
	}
	if err := guest.checkDependents(layer, content); err != nil {
		return content, err
	}
	return content, content.Incomplete
}

// checkUnrecordedOverlay refuses a top layer of the tree that is tagged as frozen, if its overlay may still be in use.
func (s *subject) checkUnrecordedOverlay(layer chain.Layer, content storage.Volume) error {
	if use, isBacking := content.Use(api.PartBacking); isBacking {
		return refuse.InUse("%s %s, through an overlay that is not among the recorded layers; %s",
			layer.Volume, storage.Describe(use), s.unrecordedOverlayRemedy(use))
	}
	if down, mayBeThere := s.downHost(); mayBeThere {
		return refuse.InUse("virsh has added an overlay above %s, which the guest may use on %s; "+
			"start that host or, if no overlay is left, run %s",
			layer.Volume, down, api.Advise("lvchange --deltag %s --deltag %s %s", model.TagFrozen, model.TagShared, layer.Volume))
	}
	return nil
}

// unrecordedOverlayRemedy says how to end a use of a layer through an overlay that the tree lacks. A repair records only the
// chains of the current definition.
func (s *subject) unrecordedOverlayRemedy(use api.VolumeUse) api.Text {
	switch {
	case !s.isUser(use):
		return api.Textf("remove that dependency first")
	case s.hasCurrentDefinition() && use.Host != s.current.Host && !s.current.Registered:
		return api.Textf("the definition on %s no longer has that disk, so first run %s",
			s.current.Host, api.Advise("virtlvm guest resolve %s --keep %s", s.Guest, s.current.Host))
	}
	return api.Textf("run %s first", api.Advise("virtlvm snapshot repair %s", s.Guest))
}

// checkDependents refuses a layer that anything but the guest's writable disks uses, or that has an overlay outside the record.
func (s *subject) checkDependents(layer chain.Layer, content storage.Volume) error {
	for _, use := range content.Uses {
		inOtherRole := use.Path != "" && use.Role != string(model.RoleWritable)
		if !s.isUser(use) || inOtherRole {
			return refuse.InUse("%s %s; remove that dependency first", layer.Volume, storage.Describe(use))
		}
	}

	for _, overlay := range content.Overlays {
		if _, known := s.Layers[managedlv.Device(overlay)]; !known && !s.isGarbage(overlay) {
			return refuse.InUse("%s is also the backing image of %s, which belongs to no snapshot; delete or flatten that volume first",
				layer.Volume, overlay)
		}
	}
	return nil
}

// isUser reports whether the use of a volume is by this guest. The name counts only for a use without a UUID.
func (s *subject) isUser(use api.VolumeUse) bool {
	sameName := use.UUID == "" && use.Guest == s.Guest
	return use.UUID == s.UUID || sameName
}

// requireVolume returns the volume of a layer, and fails with api.KindNotFound if it was removed or replaced.
func (k deletion) requireVolume(ctx context.Context, layer chain.Layer) (model.Volume, error) {
	volume, found, err := k.volumeOf(ctx, layer)
	if err != nil {
		return model.Volume{}, err
	}
	if !found {
		return model.Volume{}, api.NewError(api.KindNotFound,
			"layer "+layer.Volume+" was removed, renamed or replaced; restore it, or delete the snapshots that depend on it first")
	}
	return volume, nil
}

// passphraseOf returns nil for a layer that is not encrypted.
func (k deletion) passphraseOf(ctx context.Context, layer chain.Layer) ([]byte, error) {
	if layer.Encryption.Format == "" {
		return nil, nil
	}
	return k.Virt.Passphrase(ctx, layer.Encryption)
}
