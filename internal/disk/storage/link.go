package storage

import (
	"context"
	"fmt"
	"hash/crc32"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
)

const (
	linkVersion = "1"
	linkFields  = 7
	longestTag  = 1024 // LVM's limit
)

// Link is the backing image that the top image of a disk needs until a block pull has been flushed. As a pull ends, QEMU
// removes that image from the header, and libvirt from the definition, while the tables of the pulled data are still in
// QEMU's memory. Nothing announces a pull, so the link is stored before one can begin.
type Link struct {
	Path, Format string // Path is empty for a network image
	LV           string // UUID, if the image is on a managed volume
	Depth        int    // number of backing images
	// InHeader is set if the header names the image. Otherwise only definitions do.
	InHeader bool
	// Manual is set if the chain cannot be rebuilt from the headers and the secret of the top image.
	Manual bool
	// Entrusted leaves it to the image whether the link is in force. Without the run mark, no guest runs on it, an
	// administrator may rewrite it, and its header overrules the link.
	Entrusted bool
	// Provisional is set on a new overlay until its chain is known.
	Provisional bool
}

// Suspended reports whether the header of the volume overrules the link.
func (l Link) Suspended(v model.Volume, h Header) bool { return l.Entrusted && !h.HasRunMark(v) }

// CanBeEntrusted reports whether the link may stay entrusted while a guest runs.
func (l Link) CanBeEntrusted() bool { return l.InHeader && !l.Manual }

// ProvisionalLink returns the link of an overlay that has at least depth unknown backing images.
func ProvisionalLink(depth int) Link { return Link{Depth: depth, Manual: true, Provisional: true} }

// HasProvisionalLink reports whether a volume stores a provisional link, even one that is not in force.
func HasProvisionalLink(v model.Volume) bool {
	text, _ := v.HasTagOf(model.TagLink)
	fields := strings.Split(text, ":")
	return len(fields) == linkFields && isProvisional(fields[2])
}

// entrustedFlags encode Link.Entrusted. Release 0.4.0 writes "e" instead, and would ignore such a link after a failure.
// It knows no run mark, but takes these flags for a provisional link: it replaces that at a start, and otherwise keeps it in force.
const entrustedFlags = "pk"

func isProvisional(flags string) bool {
	return strings.Contains(flags, "p") && !strings.Contains(flags, "h")
}

// binding ties a link to its volume and to the tags that every release changes when it gives a volume another chain.
func binding(v model.Volume) string {
	tags := slices.Concat(v.TagsWith(model.TagBacking), v.TagsWith(model.TagRestoring))
	slices.Sort(tags)
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(v.ID.LV+strings.Join(tags, ","))))
}

// Tag returns the tag that stores the link on a volume.
func (l Link) Tag(v model.Volume) string { return model.TagLink + l.encode(v) }

func (l Link) encode(v model.Volume) string {
	flags := when(l.InHeader, "h") + when(l.Manual, "m") + when(l.Entrusted, entrustedFlags) + when(l.Provisional, "p")
	return strings.Join([]string{linkVersion, binding(v), flags, strconv.Itoa(l.Depth), l.Format, l.LV, EscapePath(l.Path)}, ":")
}

// EscapePath leaves only characters that LVM allows in a tag.
func EscapePath(path string) string {
	return strings.NewReplacer("%2F", "/", "%", "#", "~", "#7E").Replace(url.QueryEscape(path))
}

// UnescapePath undoes EscapePath.
func UnescapePath(text string) (string, error) {
	return url.QueryUnescape(strings.ReplaceAll(text, "#", "%"))
}

// CanHaveLink is false for a volume that no guest can write. It was flushed when it became so.
func CanHaveLink(v model.Volume) bool {
	_, incomplete := v.HasTagOf(model.TagIncomplete)
	return !incomplete && !v.Retired() && !v.Template()
}

// LinkOf returns the link of a volume.
func LinkOf(v model.Volume) (link Link, found bool, _ error) {
	text, tagged := v.HasTagOf(model.TagLink)
	if !tagged || !CanHaveLink(v) {
		return link, false, nil
	}
	fields := strings.Split(text, ":")
	link, valid := decodeLink(fields)
	if !valid {
		return Link{}, false, unreadableTag(v, model.TagLink+text)
	}
	if fields[1] != binding(v) {
		return Link{}, false, nil
	}
	return link, true, nil
}

func unreadableTag(v model.Volume, tag string) error {
	return api.Errorf(api.KindUnsupported, "the tag %s of %s is damaged or belongs to a newer release; upgrade this host", tag, v.Name())
}

func decodeLink(fields []string) (link Link, valid bool) {
	if len(fields) != linkFields || fields[0] != linkVersion {
		return link, false
	}
	depth, depthErr := strconv.Atoi(fields[3])
	path, pathErr := UnescapePath(fields[6])
	if depthErr != nil || pathErr != nil {
		return link, false
	}
	flag := func(letter string) bool { return strings.Contains(fields[2], letter) }
	return Link{
		Path: path, Format: fields[4], LV: fields[5], Depth: depth,
		InHeader: flag("h"), Manual: flag("m"), Entrusted: flag("e") || flag("k"), Provisional: isProvisional(fields[2]),
	}, true
}

// NewLink returns the link for a chain of at least two images, top first.
func (s *Scanner) NewLink(ctx context.Context, chain []Layer) (Link, error) {
	top := chain[0]
	below := chain[1]
	link := Link{Path: below.Path, Format: below.driver(), Depth: len(chain) - 1}
	v, _, err := s.volumeOf(ctx, below)
	if err != nil {
		return link, err
	}
	link.LV = v.ID.LV
	link.InHeader = s.names(top, link.Path)
	rebuilt, err := s.linkedChain(ctx, top, link)
	rebuilds := err == nil && slices.EqualFunc(rebuilt, chain[1:], s.sameLayer)
	// Without a backing image, version 2 stores zeros as holes, through which a restored chain would show.
	link.Manual = !rebuilds || slices.Contains(top.Header.Options, OptionV2)
	if len(link.Tag(v)) > longestTag {
		return link, fmt.Errorf("the path of the backing image %s is too long for an LVM tag", link.Path)
	}
	return link, nil
}

// Describes reports whether a link is that of a chain with a backing image at path, and depth such images.
func (s *Scanner) Describes(link Link, path string, depth int) bool {
	return !link.Provisional && link.Depth == depth && s.SameImage(link.Path, path)
}

// SameImage reports whether two paths name the same image.
func (s *Scanner) SameImage(a, b string) bool {
	if filepath.Clean(a) == filepath.Clean(b) {
		return true
	}
	first, isLV := s.resolve(a)
	second, alsoLV := s.resolve(b)
	sameName := first.VG != "" && first.VG == second.VG && first.LV == second.LV
	sameDevice := first.DMUUID != "" && first.DMUUID == second.DMUUID
	return isLV && alsoLV && (sameName || sameDevice)
}

// sameLayer reports whether two layers are the same, and a definition can be given the one in place of the other.
func (s *Scanner) sameLayer(a, b Layer) bool {
	if b.Path == "" || b.Sliced || b.DataFile != "" {
		return false
	}
	return s.SameImage(a.Path, b.Path) && a.Format == b.Format && a.Encryption == b.Encryption
}

// names reports whether the header of an image names the local image at path as its backing image.
func (s *Scanner) names(top Layer, path string) bool {
	if top.Header.Backing == "" || path == "" {
		return false
	}
	below, err := domain.ParseReference(top.Header.Backing, top.Header.BackingFormat, top.Path)
	return err == nil && s.SameImage(below.Path, path)
}

// driver returns the format by which a header refers to the layer.
func (l Layer) driver() string {
	if l.Format == Raw && l.Encrypted() {
		return LUKS
	}
	return l.Format
}

// linkedChain rebuilds the backing chain that begins with a link. With an error it returns the layers found so far.
func (s *Scanner) linkedChain(ctx context.Context, top Layer, link Link) ([]Layer, error) {
	chain, err := s.Chain(ctx, []api.Image{s.Image(domain.Source{Path: link.Path, Format: link.Format})}, false)
	for i := range chain {
		if chain[i].Encrypted() && top.Encryption.Format != "" {
			chain[i].Encryption = top.Encryption
		}
	}
	return chain, err
}

// volumeOf returns the managed volume of a layer, if it has one.
func (s *Scanner) volumeOf(ctx context.Context, l Layer) (v model.Volume, managed bool, err error) {
	if l.Volume == "" {
		return v, false, nil
	}
	v, err = s.Lookup(ctx, l.Volume)
	if api.KindOf(err) == api.KindOutOfScope {
		return model.Volume{}, false, nil
	}
	return v, err == nil, err
}
