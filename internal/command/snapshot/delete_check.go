package snapshot

import (
	"cmp"
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// checkGuest refuses a deletion that the state of the guest does not allow.
func (k deletion) checkGuest(s *subject, name string) error {
	if _, err := s.snapshot(name); err != nil {
		return err
	}
	if p := s.Pending; p != nil {
		if p.Snapshot == name {
			return nil
		}
		return s.checkNoDeletion()
	}
	if err := s.checkDestroyable(); err != nil {
		return err
	}
	if down := s.current.Hosts.Down; s.dom == nil && len(down) > 0 && !s.current.Registered && len(s.Snapshots) == 1 {
		// The record goes with the last snapshot, and nothing would be left from which to update that definition.
		return deps.InUse("guest %s may be defined only on %s, which is down; start that host, or first define the guest here with 'virtlvm snapshot repair %[1]s'", s.Guest, down[0])
	}
	foreign, err := domain.CountSnapshots(filepath.Join(k.Dirs.Metadata, "snapshot"), s.Guest)
	if err != nil {
		return err
	}
	if foreign > 0 {
		return deps.InUse("guest %s also has libvirt snapshots, which a merge would invalidate; remove them first with 'virsh snapshot-delete'", s.Guest)
	}
	if !s.running {
		return nil
	}
	_, err = k.Local().Running(s.Guest)
	return err
}

// checkSteps refuses a deletion before its first step if a later one would be refused.
func (k deletion) checkSteps(ctx context.Context, s *subject, name string) error {
	k.followPulls(ctx, s)
	k.reclaim(ctx, s)
	merged := s.Clone()
	for _, step := range s.Deletion(name) {
		if err := k.checkStep(ctx, s, step, false); err != nil {
			return err
		}
		merged.Apply(name, step)
	}
	if s.dom == nil {
		return nil
	}
	if err := k.Updater().CheckChains(ctx, s.dom, merged.Images()); err != nil {
		return deps.Unsupported("cannot merge snapshot %q of guest %s: %v", name, s.Guest, err)
	}
	return nil
}

// checkStep verifies that a step affects nothing outside the guest's snapshots, and overwrites nothing newer. switching
// means that the deletion itself may have tagged the top layer as superseded.
func (k deletion) checkStep(ctx context.Context, s *subject, step chain.Step, switching bool) error {
	top, err := k.describePrivate(ctx, s, step.Top)
	if !step.Commits() {
		if api.KindOf(err) == api.KindNotFound {
			return nil
		}
		return err
	}
	if s.running && !switching && s.Writable(step.Top.Path) && s.dom.HasImage(step.Top.Path) {
		if err := deps.CheckPausedImage(k.Deps, "merge the top layer of running guest "+s.Guest, "shut it down first"); err != nil {
			return err
		}
	}
	below, baseErr := k.describePrivate(ctx, s, step.Base)
	if top.HeaderErr != nil && top.HasTag(model.TagReplaced+s.UUID) && s.Detached(step.Top.Path) {
		return deps.InUse("cannot merge the outdated layer %s: %v; the guest does not use it, so remove it with 'virtlvm volume delete %[1]s' first", top.Name(), top.HeaderErr)
	}
	if err := cmp.Or(err, baseErr, top.FormatErr, top.HeaderErr, below.FormatErr); err != nil {
		return err
	}
	switch h := top.Image.Header; {
	case !below.Frozen(), below.HasTag(model.TagModified) && top.HasTag(model.TagSuperseded) && !switching:
		return deps.InUse("%s may have been written after its overlay %s, so a merge could overwrite newer data; if it was not, restore its tags with "+
			"'lvchange --addtag %s --addtag %s --deltag %s %[1]s', and otherwise remove the overlay with 'lvremove %[2]s'",
			below.Name(), top.Name(), model.TagFrozen, model.TagShared, model.TagModified)
	case h.Snapshots > 0:
		return deps.Unsupported("%s has internal snapshots, which a merge would lose; delete them first", top.Name())
	case h.Unrecognised != "", h.External:
		return deps.Unsupported("cannot merge %s, which has %s; check it with 'qemu-img info'", top.Name(), cmp.Or(h.Unrecognised, "an external data file"))
	case h.Size < below.Image.Header.Size:
		return deps.Unsupported("%s was shrunk after the snapshot, so a merge would expose old data; grow it to %d bytes first", top.Name(), below.Image.Header.Size)
	}
	// QEMU has the key for the images that it has open.
	if !s.running || !s.dom.HasImage(step.Base.Path) || len(s.Children(step.Top.Path)) > 1 || step.Base.Format == deps.FormatRaw && below.VirtualSize() != top.VirtualSize() {
		_, err = k.passphraseOf(ctx, step.Top)
	}
	return err
}

// describePrivate describes a layer on which only the guest and its snapshots depend.
func (k deletion) describePrivate(ctx context.Context, s *subject, l chain.Layer) (storage.Volume, error) {
	v, err := k.requireVolume(ctx, l)
	if err != nil {
		return storage.Volume{}, err
	}
	content := k.Engine.Describe(ctx, v, l.Format)
	if v.Template() {
		return content, deps.InUse("%s is a template; if it is unused, run 'virtlvm volume template --undo %[1]s'", l.Volume)
	}
	if u, below := content.Use(api.PartBacking); s.Writable(l.Path) && v.Frozen() && below {
		return content, deps.InUse("%s %s, through an overlay that is not among the recorded layers; run 'virtlvm snapshot repair %s' first", l.Volume, storage.Describe(u), s.Guest)
	}
	if down := s.current.Hosts.Down; s.Writable(l.Path) && v.Frozen() && len(down) > 0 && !s.current.Registered {
		return content, deps.InUse("virsh has added an overlay above %s, which the guest may use on %s; start that host or, if no overlay is left, run 'lvchange --deltag %s --deltag %s %[1]s'",
			l.Volume, down[0], model.TagFrozen, model.TagShared)
	}
	for _, u := range content.Uses {
		if own := u.UUID == s.UUID || u.UUID == "" && u.Guest == s.Guest; !own || u.Path != "" && u.Role != string(model.RoleWritable) {
			return content, deps.InUse("%s %s; remove that dependency first", l.Volume, storage.Describe(u))
		}
	}
	for _, overlay := range content.Overlays {
		if _, known := s.Layers[deps.Device(overlay)]; !known && !s.isGarbage(overlay) {
			return content, deps.InUse("%s is also the backing image of %s, which belongs to no snapshot; delete or flatten that volume first", l.Volume, overlay)
		}
	}
	return content, content.Incomplete
}

func (k deletion) requireVolume(ctx context.Context, l chain.Layer) (model.Volume, error) {
	v, found, err := k.volumeOf(ctx, l)
	if err == nil && !found {
		err = api.NewError(api.KindNotFound, "layer "+l.Volume+" was removed, renamed or replaced; restore it, or delete the snapshots that depend on it first")
	}
	return v, err
}

// passphraseOf returns nil for a layer that is not encrypted.
func (k deletion) passphraseOf(ctx context.Context, l chain.Layer) ([]byte, error) {
	if l.Encryption.Format == "" {
		return nil, nil
	}
	return k.Virt.Passphrase(ctx, l.Encryption)
}
