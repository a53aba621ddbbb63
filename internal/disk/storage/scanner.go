package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
)

// Scanner follows backing chains on this host. It reads the header of an inactive volume directly from its physical
// volume, so that it needs no lock and cannot get in the way of a starting guest. A Scanner caches what it reads: use
// a new one for each question.
type Scanner struct {
	Resolver *domain.Resolver
	// FirstExtents locates the start of each volume of a VG, by LV name.
	FirstExtents func(ctx context.Context, vg string) (map[string]lvm.Extent, error)
	// WhileActive calls read while a volume is active. It is the fallback for thin, RAID and cached volumes.
	WhileActive func(ctx context.Context, volume string, read func() error) error

	// Lookup finds a managed volume, and Readers opens those of a VG without a lock. Only links need them.
	Lookup  func(ctx context.Context, volume string) (model.Volume, error)
	Readers func(ctx context.Context, root, vg string) func(lv string) Reader

	// Incomplete reports whether a command is replacing the content of a volume. It is optional.
	Incomplete func(ctx context.Context, volume string) bool
	// Passive is set if WhileActive activates nothing.
	Passive bool

	extents map[string]map[string]lvm.Extent
	headers map[api.Image]Header
	volumes map[string]domain.Ref // by path
}

// Clone returns a Scanner that knows what s has read, for use in another goroutine.
func (s *Scanner) Clone() *Scanner {
	clone := *s
	clone.extents = maps.Clone(s.extents)
	clone.headers = maps.Clone(s.headers)
	clone.volumes = maps.Clone(s.volumes)
	return &clone
}

func (s *Scanner) initCaches() {
	if s.headers == nil {
		s.headers = map[api.Image]Header{}
		s.extents = map[string]map[string]lvm.Extent{}
	}
}

// resolve returns the logical volume at a path, if it is certain to be one.
func (s *Scanner) resolve(path string) (domain.Ref, bool) {
	if ref, cached := s.volumes[path]; cached {
		return ref, true
	}
	ref, isLV, _ := s.Resolver.Resolve(domain.Source{Path: path}) //nolint:errcheck // an unresolved path is not certain
	if s.volumes == nil {
		s.volumes = map[string]domain.Ref{}
	}
	if isLV {
		s.volumes[path] = ref
	}
	return ref, isLV
}

// Layer is one image of a backing chain.
type Layer struct {
	api.Image
	Volume string // "vg/lv", or empty if the image is not on a logical volume
	Header Header
}

// Encrypted reports whether the XML or the header says that the image is encrypted.
func (l Layer) Encrypted() bool { return l.Encryption.Format != "" || l.Header.Keys.Length > 0 }

// maxChain is libvirt's limit on the depth of a chain.
const maxChain = 200

// Chain returns the layers of a disk, top first. As in libvirt, the declared images take precedence, and headers
// continue the chain unless ended is set. With an error it returns the layers found so far.
func (s *Scanner) Chain(ctx context.Context, declared []api.Image, ended bool) ([]Layer, error) {
	var chain []Layer
	var failed error
	for next := declared[0]; len(chain) < maxChain; {
		layer, err := s.layer(ctx, next)
		chain = append(chain, layer)
		if err != nil && (failed == nil || absent(failed)) {
			failed = fmt.Errorf("cannot read the %s image %s: %w", next.Format, next.Path, err)
		}
		switch {
		case len(chain) < len(declared):
			next = declared[len(chain)]
		case ended || layer.Header.Backing == "":
			return chain, failed
		default:
			below, err := domain.ParseReference(layer.Header.Backing, layer.Header.BackingFormat, layer.Path)
			if err != nil {
				return chain, err
			}
			next = s.Image(*below)
			if below.Format == "" && failed == nil {
				failed = s.CheckRaw(ctx, next.Path)
			}
		}
	}
	return chain, fmt.Errorf("the backing chain of %s has no end: %w", declared[0].Path, ErrFormat)
}

// absent reports whether an error proves that there is no usable image, as opposed to leaving that open.
func absent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrFormat) }

func (s *Scanner) layer(ctx context.Context, image api.Image) (l Layer, err error) {
	l.Image = image
	ref, isLV := s.resolve(image.Path) // reading the path reports the error
	if isLV && ref.VG != "" {
		l.Volume = ref.VG + "/" + ref.LV
	}
	format := image.Format
	if format == Raw && image.Encryption.Format == LUKS {
		format = LUKS
	}
	if image.Path == "" || image.Sliced || !hasHeader(format) {
		return l, nil
	}
	s.initCaches()
	var cached bool
	if l.Header, cached = s.headers[image]; !cached {
		if l.Header, err = s.header(ctx, image.Path, ref, format); err != nil && ref.VG != "" && !absent(err) && !errors.Is(err, context.DeadlineExceeded) {
			// Another command may have deactivated, moved or removed the volume.
			view.Refresh(ctx)
			delete(s.extents, ref.VG)
			l.Header, err = s.header(ctx, image.Path, ref, format)
		}
		if err != nil {
			return l, err
		}
		s.headers[image] = l.Header
	}
	if l.DataFile == "" && l.Header.DataFile != "" {
		data, err := domain.ParseReference(l.Header.DataFile, Raw, l.Path)
		if err != nil {
			return l, err
		}
		l.DataFile = data.Path
	}
	return l, nil
}

func (s *Scanner) header(ctx context.Context, path string, ref domain.Ref, format string) (h Header, err error) {
	read := func() (err error) {
		h, err = ReadHeader(ctx, s.Resolver.Root+path, format)
		return err
	}
	if err := read(); ref.VG == "" || !errors.Is(err, fs.ErrNotExist) {
		return h, err
	}
	extents, listed := s.extents[ref.VG]
	if !listed {
		if extents, err = s.FirstExtents(ctx, ref.VG); err != nil {
			return h, err
		}
		s.extents[ref.VG] = extents
	}
	first, exists := extents[ref.LV]
	if !exists {
		return h, fs.ErrNotExist
	}
	if first.Device != "" {
		h, err = readHeaderIn(ctx, s.Resolver.Root+first.Device, Range{first.Offset, first.Length}, format)
		if !errors.Is(err, errShort) && !errors.Is(err, fs.ErrNotExist) {
			return h, err
		}
	}
	err = s.WhileActive(ctx, ref.VG+"/"+ref.LV, read)
	return h, err
}

// Image converts a source. A volume of an undefined pool gets no path; Resolver.Names decides what it could be.
func (s *Scanner) Image(source domain.Source) api.Image {
	source, _ = s.Resolver.Locate(source) //nolint:errcheck // the path is then empty
	image := api.Image{Path: source.Path, Format: cmp.Or(source.Format, Raw), Sliced: source.Sliced}
	if source.Data != nil {
		image.DataFile = s.Image(*source.Data).Path
	}
	if e := source.Encryption; e != nil {
		image.Encryption.Format = cmp.Or(e.Format, "default")
		if len(e.Secrets) > 0 {
			image.Encryption.UUID, image.Encryption.Usage = e.Secrets[0].UUID, e.Secrets[0].Usage
		}
	}
	if image.Format == LUKS { // the backing format of an overlay above a raw LUKS image
		image.Format, image.Encryption.Format = Raw, LUKS
	}
	return image
}
