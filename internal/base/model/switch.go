package model

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// The fields of TagSwitching and TagOutdated are separated by colons. The first is the version of the format.
const (
	switchVersion = "1"
	kindOverlay   = "overlay"
	kindAny       = "any"
)

// ImageName is "vg/lv" or the path of a file, in the characters that LVM allows in a tag.
type ImageName string

// NameImage escapes a name. It shortens a long one, so that two fit into LVM's 1024 characters.
func NameImage(name string) ImageName {
	const (
		plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_+.-/"
		limit = 400
	)
	var escaped []byte
	for _, c := range []byte(name) {
		if strings.IndexByte(plain, c) >= 0 {
			escaped = append(escaped, c)
		} else {
			escaped = fmt.Appendf(escaped, "#%02x", c)
		}
	}
	if len(escaped) > limit {
		escaped = fmt.Appendf(escaped[:limit], "...%.16x", sha256.Sum256([]byte(name)))
	}
	return ImageName(escaped)
}

// String returns the name for messages.
func (n ImageName) String() string {
	name, err := url.PathUnescape(strings.ReplaceAll(string(n), "#", "%"))
	if err != nil {
		return string(n)
	}
	return name
}

// Switch says that a guest may have left one of its top images for another.
type Switch struct {
	Guest string // UUID
	// From is empty if it is the tagged volume itself.
	From, To ImageName
	// Overlay is set if libvirt was about to format To for a snapshot. From then on, its header tells which image it follows.
	Overlay bool
}

// Tag returns the tag that stores the switch.
func (s Switch) Tag() string {
	kind := kindAny
	if s.Overlay {
		kind = kindOverlay
	}
	return TagSwitching + strings.Join([]string{switchVersion, s.Guest, kind, string(s.From), string(s.To)}, ":")
}

// Switches returns the switches in a volume's tags. One of an unknown format belongs to no guest, and leaves the volume itself.
func (v Volume) Switches() (all []Switch) {
	for _, tag := range v.Tags {
		value, found := strings.CutPrefix(tag, TagSwitching)
		if !found {
			continue
		}
		s := Switch{To: NameImage("an unknown image")}
		if f := strings.Split(value, ":"); len(f) == 5 && f[0] == switchVersion {
			s = Switch{Guest: f[1], Overlay: f[2] == kindOverlay, From: ImageName(f[3]), To: ImageName(f[4])}
		}
		all = append(all, s)
	}
	return all
}

// OutdatedImage says that an image must not be the top of one disk of a guest. It serves where TagFrozen and TagSuperseded
// cannot: for a file, and for a volume that may be valid as another disk.
type OutdatedImage struct {
	Guest string // UUID
	Disk  string // target name
	Image ImageName
}

// Tag returns the tag that stores it.
func (o OutdatedImage) Tag() string {
	return TagOutdated + strings.Join([]string{switchVersion, o.Guest, o.Disk, string(o.Image)}, ":")
}

// OutdatedImages returns those of a guest in a volume's tags.
func (v Volume) OutdatedImages(guest string) (all []OutdatedImage) {
	for _, tag := range v.Tags {
		value, found := strings.CutPrefix(tag, TagOutdated)
		if !found {
			continue
		}
		if f := strings.Split(value, ":"); len(f) == 4 && f[0] == switchVersion && f[1] == guest {
			all = append(all, OutdatedImage{Guest: guest, Disk: f[2], Image: ImageName(f[3])})
		}
	}
	return all
}

// HasSwitchOf reports whether the volume stores a Switch of a guest.
func (v Volume) HasSwitchOf(guest string) bool {
	return slices.ContainsFunc(v.Switches(), func(s Switch) bool { return s.Guest == guest })
}
