// Package storage is the model of a volume that every command works from: the image on it, everything in the cluster
// that depends on it, and which operations preserve those properties. Package domain supplies the guest's side.
//
// A header is read only when a definition, a tag, an overlay or the administrator declares the format. The content of
// a raw volume belongs to its guest and is never probed.
package storage

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

const unknownSecret = "unknown"

// Volume is a logical volume with its content and its dependents.
type Volume struct {
	model.Volume
	Uses     []api.VolumeUse
	Overlays []string // volumes whose image depends on this one
	// LeftoverOverlays are those of the Overlays that a move or restore has left.
	LeftoverOverlays []string
	// Incomplete says why Uses or Overlays may lack entries, for example because a host is unreachable.
	Incomplete error
	// Records reads the guest records when it is first called. It may be nil.
	Records func() Records
	// Dispensable fails if the data may be needed although nothing that can be asked refers to it, as by a host that is down.
	// It may be nil.
	Dispensable func() error

	Image   Layer    // on the volume itself; raw unless Declared
	Backing []Layer  // nearest first
	Bitmaps []Bitmap // of Image, as far as they can be read
	// Declared is set if anything states the format.
	Declared bool
	// FormatErr says why the format cannot be determined, and HeaderErr why the image or its chain cannot be read.
	FormatErr, HeaderErr error
	// LinkErr is the result of Scanner.CheckLink.
	LinkErr error
}

// Resolve determines the content of a volume whose Uses are filled in. It is the only place that decides a volume's
// format. requested is the administrator's --format: it settles what is unknown or disputed, but may not contradict
// what is known.
func (s *Scanner) Resolve(ctx context.Context, v *Volume, requested string) {
	var use api.VolumeUse
	use, v.FormatErr = v.declaration(requested)
	v.Declared = use.Format != ""
	use.Path, use.Format = "/dev/"+v.Name(), cmp.Or(use.Format, Raw)
	if v.FormatErr != nil {
		v.Image = Layer{Image: api.Image{Path: use.Path, Format: Raw}, Volume: v.Name()}
		return
	}
	chain, err := s.Chain(ctx, append([]api.Image{use.Image}, use.Backing...), use.ChainEnd)
	v.Image, v.Backing, v.HeaderErr = chain[0], chain[1:], err
	s.resolveLink(ctx, v, use.Running)
}

// declarations lists what states the format. A running guest overrides definitions and tags.
func (v *Volume) declarations() []api.VolumeUse {
	var all []api.VolumeUse
	for _, u := range v.Uses {
		switch {
		case u.Format == "":
		case u.Running:
			return []api.VolumeUse{u}
		case u.Encryption.Format != "": // an outdated copy of the definition must not hide the encryption
			all = slices.Insert(all, 0, u)
		default:
			all = append(all, u)
		}
	}
	tagged := api.Image{Format: v.Format()}
	if secret, ok := v.HasTagOf(model.TagLUKS); ok {
		tagged.Format, tagged.Encryption.Format = cmp.Or(tagged.Format, Raw), LUKS
		if secret != unknownSecret {
			tagged.Encryption.UUID = secret
		}
	}
	if tagged.Format != "" {
		all = append(all, api.VolumeUse{Image: tagged})
	}
	return all
}

func (v *Volume) declaration(requested string) (api.VolumeUse, error) {
	all := v.declarations()
	if len(all) == 0 {
		if requested != "" {
			return api.VolumeUse{Image: api.Image{Format: requested}}, nil
		}
		return api.VolumeUse{}, v.undeclared()
	}
	if i := slices.IndexFunc(all, func(u api.VolumeUse) bool { return u.Format == requested }); i >= 0 {
		return all[i], nil
	}
	first := all[0]
	if requested != "" {
		return first, api.Errorf(api.KindBadRequest, "%s is %s, not %s, according to %s", v.Name(), first.Format, requested, origin(first))
	}
	if i := slices.IndexFunc(all, func(u api.VolumeUse) bool { return u.Format != first.Format }); i >= 0 {
		return first, api.Errorf(api.KindInUse, "%s is %s according to %s, but %s according to %s; correct one of them, or specify the format",
			v.Name(), first.Format, origin(first), all[i].Format, origin(all[i]))
	}
	return first, nil
}

// undeclared is nil if it is certain that nothing declares a format.
func (v *Volume) undeclared() error {
	for _, u := range v.Uses {
		if u.Part != api.PartUnreadableChain {
			return api.Errorf(api.KindUnknown, "the format of %s cannot be determined: it %s; specify the format", v.Name(), Describe(u))
		}
	}
	if v.Incomplete == nil {
		return nil
	}
	text := fmt.Sprintf("%s has no tag %sFORMAT, so only a guest can tell its format: %v", v.Name(), model.TagFormat, v.Incomplete)
	return api.WrapError(api.KindOf(v.Incomplete), text, v.Incomplete)
}

func origin(u api.VolumeUse) string {
	if u.Guest == "" {
		return "its LVM tags"
	}
	return fmt.Sprintf("guest %s on %s", u.Guest, u.Host)
}

// Layers returns the image with its backing chain.
func (v Volume) Layers() []Layer { return append([]Layer{v.Image}, v.Backing...) }

// VirtualSize is the size that a guest sees, in bytes.
func (v Volume) VirtualSize() int64 {
	if v.Image.Format == Qcow2 {
		return v.Image.Header.Size
	}
	return v.Size - v.Image.Header.Keys.Length
}

// Thin reports whether the volume grows with its image, because it is tagged so or because it is smaller than the disk. Other
// tools, such as oVirt, create such volumes without the tag.
func (v Volume) Thin() bool { return v.Volume.Thin() || v.Image.Header.Exceeds(v.Volume) }

// Exceeds reports whether the disk of an image is larger than its logical volume. A file has none.
func (h Header) Exceeds(v model.Volume) bool { return v.LV != "" && h.Size > v.Size }

// Tags returns the LVM tags that describe the layer's format and encryption.
func (l Layer) Tags() []string {
	var tags []string
	if l.Format != Raw {
		tags = append(tags, model.TagFormat+l.Format)
	}
	if l.Encrypted() {
		tags = append(tags, model.TagLUKS+cmp.Or(l.Encryption.UUID, unknownSecret))
	}
	return tags
}

// ContentTags returns the LVM tags for a byte-for-byte copy of the volume.
func (v Volume) ContentTags() []string {
	tags := v.Image.Tags()
	if v.Thin() && v.Image.Format == Qcow2 {
		tags = append(tags, model.ThinTags(v.VirtualSize())...)
	}
	if below, ok := v.HasTagOf(model.TagBacking); ok {
		tags = append(tags, model.TagBacking+below)
	}
	return tags
}

// AdministratorTags returns the tags that an administrator has given a volume. A volume that takes its place inherits them.
func AdministratorTags(v model.Volume) []string {
	return slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool { return !model.IsInherited(tag) })
}

// Use returns the first use as one of the given parts.
func (v Volume) Use(parts ...api.Part) (api.VolumeUse, bool) {
	for _, u := range v.Uses {
		if slices.Contains(parts, u.Part) {
			return u, true
		}
	}
	return api.VolumeUse{}, false
}

// Unreferenced returns nil if it is certain that no guest refers to the volume by name.
func (v Volume) Unreferenced() error {
	parts := []api.Part{api.PartDisk, api.PartDevice, api.PartBacking, api.PartData, api.PartUnreadableDefinition}
	if use := cmp.Or(usedAs(parts...)(v), registeredAs(parts...)(v)); use != "" {
		return api.NewError(api.KindInUse, v.Name()+" "+use)
	}
	return v.Incomplete
}

// InSnapshots reports whether the volume is a layer of existing snapshots, or may be. A tag alone can be a leftover.
func (v Volume) InSnapshots() bool {
	_, tagged := v.HasTagOf(model.TagLayer)
	return tagged && (v.Records == nil || v.Records().Layer != "")
}
