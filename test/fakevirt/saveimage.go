package fakevirt

import (
	"context"
	"fmt"
	"regexp"

	"libvirt.org/go/libvirtxml"
)

// Image is a file of `virsh save`, which any host can restore any number of times.
type Image struct{ xml []byte }

// SaveImage is Save, and returns the image. The error is *Error.
func (h *Host) SaveImage(ctx context.Context, name string) (Image, error) {
	image, err := h.SnapshotMemory(ctx, name)
	if err != nil {
		return image, err
	}
	return image, h.Save(ctx, name)
}

// SnapshotMemory returns an image of a guest that keeps running, like `virsh snapshot-create-as --memspec`. The error is *Error.
func (h *Host) SnapshotMemory(ctx context.Context, name string) (image Image, err error) {
	err = h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		image.xml = h.xmlOf(s.Domain)
		return nil
	})
	return image, failed("", err)
}

// RestoreImage is `virsh restore`. The error is *Error.
func (h *Host) RestoreImage(ctx context.Context, image Image) error {
	var dom libvirtxml.Domain
	if err := dom.Unmarshal(string(image.xml)); err != nil {
		return failed("", err)
	}
	return failed("Failed to restore domain from "+dom.Name, h.bootFrom(ctx, dom.Name, true, &dom))
}

// SetLiveMetadata replaces an empty element in the metadata of a running guest, like `virsh metadata --live`. The error is *Error.
func (h *Host) SetLiveMetadata(ctx context.Context, name, prefix, namespace string, element func(live []byte) (string, error)) error {
	return failed("", h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		text, err := element(h.xmlOf(s.Domain))
		if err != nil {
			return err
		}
		if s.Domain.Metadata == nil {
			s.Domain.Metadata = &libvirtxml.DomainMetadata{}
		}
		others := regexp.MustCompile("<"+prefix+":[^>]*/>").ReplaceAllString(s.Domain.Metadata.XML, "")
		qualified := regexp.MustCompile(`^<(\w+)`).ReplaceAllString(text, fmt.Sprintf(`<%s:$1 xmlns:%[1]s=%q`, prefix, namespace))
		s.Domain.Metadata.XML = others + qualified
		return h.writeStatus(*s)
	}))
}
