package rig

import (
	"context"
	"os"
	"path/filepath"

	"virtlvm/internal/api"
)

// FilterDir has the network filters of a host, as NAME.xml.
const FilterDir = "/etc/libvirt/nwfilter/"

func (v virtOf) Filter(_ context.Context, name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(v.h.Dir, FilterDir, name+".xml"))
	if err != nil {
		return "", api.NewError(api.KindNotFound, err.Error())
	}
	return string(text), nil
}

func (f failingVirt) Filter(ctx context.Context, name string) (string, error) {
	return unlessFailed(ctx, f.c, "libvirt Filter", func() (string, error) { return f.next.Filter(ctx, name) })
}
