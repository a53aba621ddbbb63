package storage

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
)

// Uses lists the dependencies of one guest on a volume. base supplies Host and Running. AddGuest must cover all of them.
func (s *Scanner) Uses(ctx context.Context, guest *domain.Domain, v model.Volume, base api.VolumeUse) []api.VolumeUse {
	base.Guest, base.UUID, base.Saved = guest.Name, guest.UUID, guest.Saved
	if guest.Err != nil && s.Resolver.MayName(guest, v.VG, v.LV, v.ID.DMUUID()) {
		base.Part, base.Problem = api.PartUnreadableDefinition, guest.Err.Error()
		return []api.VolumeUse{base}
	}
	var uses []api.VolumeUse
	for _, disk := range guest.Disks {
		base.Target, base.Role, base.Problem = disk.Target, string(disk.Role), strings.Join(disk.Unknown, ", ")
		uses = append(uses, s.diskUses(ctx, disk, v, base)...)
	}
	return uses
}

func (s *Scanner) declaredImages(disk domain.Disk) []api.Image {
	declared := []api.Image{s.Image(disk.Source)}
	for _, source := range disk.Backing {
		declared = append(declared, s.Image(source))
	}
	return declared
}

func (s *Scanner) diskUses(ctx context.Context, disk domain.Disk, v model.Volume, base api.VolumeUse) []api.VolumeUse {
	declared := s.declaredImages(disk)
	chain, unreadable := s.Chain(ctx, declared, disk.ChainEnd)
	var uses []api.VolumeUse
	for i, layer := range chain {
		use := base
		switch {
		case s.is(layer.DataFile, v):
			use.Part, use.Format = api.PartData, Raw
		case !s.is(layer.Path, v):
			continue
		default:
			use.Part, use.Image = partOf(disk, i), layer.Image
			use.Backing, use.ChainEnd = declared[min(i+1, len(declared)):], disk.ChainEnd
		}
		uses = append(uses, use)
	}
	if len(uses) > 0 {
		return uses
	}
	for _, image := range disk.Images() { // mirrors, and sources that cannot be resolved
		if _, known := s.volumes[image.Source.Path]; known && !s.is(image.Source.Path, v) {
			continue
		}
		switch named, err := s.Resolver.Names(image.Source, v.VG, v.LV, v.ID.DMUUID()); {
		case err != nil:
			base.Part, base.Problem = api.PartUnreadableDefinition, err.Error()
			return []api.VolumeUse{base}
		case named:
			base.Part, base.Image = api.PartDevice, s.Image(image.Source)
			return []api.VolumeUse{base}
		}
	}
	if unreadable == nil || absent(unreadable) || disk.ChainEnd || s.Incomplete != nil && s.Incomplete(ctx, chain[0].Volume) {
		return nil
	}
	base.Part, base.Problem = api.PartUnreadableChain, unreadable.Error()
	return []api.VolumeUse{base}
}

func partOf(disk domain.Disk, depth int) api.Part {
	switch {
	case depth > 0:
		return api.PartBacking
	case disk.Drive():
		return api.PartDisk
	}
	return api.PartDevice
}

func (s *Scanner) is(path string, v model.Volume) bool {
	ref, isLV := s.resolve(path)
	return isLV && ref.Matches(v.VG, v.LV, v.ID.DMUUID())
}

// Overlays returns the names of the candidates whose image depends on a volume, whether or not a guest uses them.
// Only a candidate that is tagged as qcow2 is read.
func (s *Scanner) Overlays(ctx context.Context, candidates []model.Volume, v model.Volume) []string {
	var names []string
	for _, c := range candidates {
		depends := c.HasTag(model.TagBacking + v.ID.LV)
		if c.ID != v.ID && hasChain(c) {
			// If a guest needs an unreadable image, Uses reports it.
			chain, err := s.Chain(ctx, []api.Image{{Path: "/dev/" + c.Name(), Format: Qcow2}}, false)
			pulled := err == nil && chain[0].Header.Backing == "" // 'virsh blockpull' leaves the tag
			depends = depends && !pulled || slices.ContainsFunc(chain, func(l Layer) bool { return s.is(l.Path, v) || s.is(l.DataFile, v) })
		}
		if depends || s.awaitsFlush(ctx, c, v) {
			names = append(names, c.Name())
		}
	}
	return names
}

// hasChain reports whether the header of a volume can name backing images.
func hasChain(v model.Volume) bool {
	_, incomplete := v.HasTagOf(model.TagIncomplete)
	return !incomplete && v.Format() == Qcow2
}

// Describe completes the sentence "VOLUME ..." for one use.
func Describe(u api.VolumeUse) string {
	state := "defined on " + u.Host
	switch {
	case u.Running:
		state = "running on " + u.Host
	case u.Host == "":
		state = "registered"
	}
	guest := fmt.Sprintf("guest %s, which is %s", strings.Trim(fmt.Sprintf("%q", u.Guest), `"`), state)
	switch u.Part {
	case api.PartDisk:
		return "is a disk of " + guest
	case api.PartBacking:
		return fmt.Sprintf("is a backing image of disk %s of %s", u.Target, guest)
	case api.PartData:
		return fmt.Sprintf("is the external data file of disk %s of %s", u.Target, guest)
	case api.PartDevice:
		return fmt.Sprintf("is used by device %s of %s", u.Target, guest)
	default:
		return fmt.Sprintf("may be used by %s (%s)", guest, u.Problem)
	}
}
