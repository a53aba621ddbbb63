package restore

import (
	"cmp"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// declared returns what the guest's snapshots or the definition in the backup state about an image, or the zero value.
func (s *search) declared(name string) api.Image {
	for _, l := range s.tree.Layers {
		if l.Volume == name {
			return l.Image
		}
	}
	scanner := &storage.Scanner{Resolver: s.Resolver}
	for _, d := range s.then.Disks {
		for _, source := range append([]domain.Source{d.Source}, d.Backing...) {
			if s.Local().ImageName(source) == name {
				return scanner.Image(source)
			}
		}
	}
	return api.Image{}
}

// formatOf returns the format of a volume without probing it. The tags of one that a command has created are complete, and it may
// have the name of an earlier volume.
func (s *search) formatOf(v model.Volume) string {
	if v.Format() != "" {
		return v.Format()
	}
	for _, d := range s.last.Disks {
		if d.Top == v.Name() {
			return d.Format
		}
	}
	if _, wasCreated := v.HasTagOf(model.TagCommand); wasCreated {
		return storage.Raw
	}
	return cmp.Or(s.declared(v.Name()).Format, storage.Raw)
}

// chainOf returns the images of a surviving disk as its headers name them, with their secrets. The error says why no definition
// should be made from them.
func (s *search) chainOf(content storage.Volume, saved backupdir.Disk) ([]api.Image, error) {
	if err := cmp.Or(content.FormatErr, content.HeaderErr, managedlv.CheckComplete(content.Volume)); err != nil {
		return nil, err
	}
	for _, overlay := range content.Overlays {
		if !slices.Contains(content.LeftoverOverlays, overlay) {
			return nil, fmt.Errorf("%s is a backing image of %s, which may have newer data", content.Name(), overlay)
		}
	}

	var images []api.Image
	for _, l := range content.Layers() {
		name := cmp.Or(l.Volume, l.Path)
		declared := s.declared(name)
		if l.Path == "" || l.Header.External || declared.Sliced {
			return nil, fmt.Errorf("%s depends on a network image, a slice or an external data file", content.Name())
		}

		image := l.Image
		image.Encryption = s.secretOf(l, declared, saved)
		isEncrypted := l.Encrypted() || l.Header.Keys.Length > 0
		if isEncrypted && image.Encryption.UUID+image.Encryption.Usage == "" {
			return nil, fmt.Errorf("%s is encrypted, and its secret is not known", name)
		}
		images = append(images, image)
	}
	return images, nil
}

// secretOf returns the encryption of an image, which is zero for a plain one.
func (s *search) secretOf(l storage.Layer, declared api.Image, saved backupdir.Disk) api.Encryption {
	isPlain := l.Format == storage.Qcow2 && l.Header.Keys.Length == 0
	if isPlain {
		return api.Encryption{}
	}
	if l.Encryption.UUID != "" { // from its tag
		return l.Encryption
	}
	if declared.Encryption.Format != "" {
		return declared.Encryption
	}
	if l.Encrypted() || l.Header.Keys.Length > 0 {
		return saved.Encryption
	}
	return api.Encryption{}
}

// freeTarget returns the wanted target for an added disk if no other has it, and otherwise the next one on the bus of the first disk.
func (s *search) freeTarget(wanted string) string {
	isTaken := func(target string) bool {
		_, isInBackup := s.backup.Disk(target)
		return isInBackup || slices.ContainsFunc(s.then.Drives, func(d domain.Drive) bool { return d.Target == target }) ||
			slices.ContainsFunc(s.Disks, func(other survivor) bool { return other.Target == target })
	}
	if wanted != "" && !isTaken(wanted) {
		return wanted
	}
	return domainedit.FreeTarget(s.bus, isTaken)
}
