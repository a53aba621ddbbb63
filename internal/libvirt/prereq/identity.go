package prereq

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// Identify describes an image file or unmanaged device for Host.Sees. An identical copy can replace it only if the
// guest does not write it.
func (h Host) Identify(disk domain.Disk, path string, written, live bool) (Need, error) {
	if h.hidden(path) {
		return Need{}, fmt.Errorf("%s: %w", path, errHidden)
	}
	c := Collector{Host: h, Live: live}
	if err := c.file(disk, path, written); err != nil {
		return Need{}, err
	}
	n := c.Needs[0]
	if written {
		n.File.Sample = ""
	}
	return n, nil
}

// Sees reports whether this host has the very volume or image that a need describes. Equal names prove nothing.
func (h Host) Sees(ctx context.Context, n Need) (bool, error) {
	if n.Type == Volume {
		v, err := h.Lookup(ctx, n.Name)
		if kind := api.KindOf(err); kind == api.KindNotFound || kind == api.KindOutOfScope {
			return false, nil
		}
		return v.ID.DMUUID() == n.VolumeID, err
	}
	if _, err := h.visible(n.Name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("cannot access %s: %w", n.Name, err)
	}
	anonymous := n.File.Block && n.File.WWID == "" && n.File.Sample == ""
	return !anonymous && h.checkFile(n) == nil, nil
}
