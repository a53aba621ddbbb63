package cluster

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
)

// BlockPull starts a job that runs until rig.completePull.
func (m mortalVirt) BlockPull(ctx context.Context, uuid, target string, _ int64) error {
	start := func(name string) error { return m.h.Virt.StartPull(ctx, name, target) }
	return guardedErr(m.k, "block pull", func() error { return m.slowly(func() error { return m.call(uuid, start) }) })
}

// FlushDisks has nothing to write, because simulated guests cache nothing.
func (m mortalVirt) FlushDisks(_ context.Context, uuid string) error {
	return m.call(uuid, func(string) error { return nil })
}

// blockPull is 'virsh blockpull GUEST TARGET --wait'.
func (r *rig) blockPull(h *Host, guest, target string) error {
	if err := h.Virt.StartPull(ctx, guest, target); err != nil {
		return err
	}
	return r.completePull(h, guest, target)
}

// completePull copies the data of a block pull with the real qemu-img, and ends the job. It fails if there is none.
func (r *rig) completePull(h *Host, guest, target string) error {
	layers, err := r.liveLayers(h, guest, target)
	if err != nil {
		return err
	}
	return h.Virt.CompletePull(ctx, guest, target, func() {
		if len(layers) > 1 {
			r.asQEMU(layers, "qemu-img", "rebase", "-t", "unsafe", "-b", "")
		}
	})
}

// liveLayers returns the chain of a running guest's disk, with the paths of the files behind its images.
func (r *rig) liveLayers(h *Host, guest, target string) (layers []storage.Layer, err error) {
	now, err := running.New(h.Virt.RunDir(), h.dir+"/proc").Observe()
	for _, g := range now.ByUUID {
		dom, _ := domain.ParseStatus(g.XML)
		if dom == nil || dom.Name != guest {
			continue
		}
		if i := slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Target == target }); i >= 0 {
			scanner := storage.Scanner{
				Resolver: &domain.Resolver{Root: h.dir},
				// A volume is inactive only if the guest has just left this host.
				FirstExtents: func(context.Context, string) (map[string]lvm.Extent, error) { return nil, nil },
			}
			layers, err = scanner.DiskChain(ctx, dom.Disks[i])
		}
	}
	for i := range layers {
		if strings.HasPrefix(layers[i].Path, "/dev/") {
			layers[i].Path = h.dir + layers[i].Path
		}
	}
	return layers, err
}
