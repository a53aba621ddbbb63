package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
	"virtlvm/test/cluster"
)

// BlockPull is 'virsh blockpull GUEST TARGET --wait'.
func (r *Rig) BlockPull(h *cluster.Host, guest, target string) error {
	if err := h.Virt.StartPull(ctx, guest, target); err != nil {
		return err
	}
	if err := r.CompletePull(h, guest, target); err != nil || h.Daemon() == nil {
		return err
	}
	for _, held := range h.Engine().Where(func(held model.Hold) bool { return held.Guest == guest && model.IsGuest(held.Owner) }) {
		h.Node().Engine.Links.Update(ctx, running.Guest{UUID: held.Owner, Name: guest}) // as a daemon that watches the status files does
	}
	return nil
}

// CompletePull copies the data of a block pull with the real qemu-img, and ends the job. It fails if there is none.
func (r *Rig) CompletePull(h *cluster.Host, guest, target string) error {
	layers, err := r.LiveLayers(h, guest, target)
	if err != nil {
		return err
	}
	return h.Virt.CompletePull(ctx, guest, target, func() {
		if len(layers) > 1 {
			r.AsQEMU(layers, "qemu-img", "rebase", "-t", "unsafe", "-b", "")
			r.fillHoles(layers[0])
		}
	})
}

// fillHoles stores the zeros that a block pull copies, but qemu-img rebase leaves out.
func (r *Rig) fillHoles(top storage.Layer) {
	const longest = 1 << 30 // of one request
	out, err := exec.Command("qemu-img", "map", "--output=json", "--object", "secret,id=key,data="+DiskPassphrase,
		qemuimg.ChainName(top, nil)).Output()
	require.NoError(r.T, err)
	var extents []struct {
		Start, Length int64
		Present       bool
	}
	require.NoError(r.T, json.Unmarshal(out, &extents))
	argv := []string{"qemu-io", "-t", "unsafe", "-cflush"}
	for _, e := range extents {
		for done := int64(0); !e.Present && done < e.Length; done += longest {
			argv = append(argv, fmt.Sprint("-cwrite -z ", e.Start+done, " ", min(longest, e.Length-done)))
		}
	}
	r.AsQEMU([]storage.Layer{top}, argv...)
}

// LiveLayers returns the chain of a running guest's disk, with the paths of the files behind its images.
func (r *Rig) LiveLayers(h *cluster.Host, guest, target string) (layers []storage.Layer, err error) {
	now, err := running.New(h.Virt.RunDir(), h.Dir+"/proc").Observe()
	for _, g := range now.ByUUID {
		dom, _ := domain.ParseStatus(g.XML)
		if dom == nil || dom.Name != guest {
			continue
		}
		if i := slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Target == target }); i >= 0 {
			scanner := storage.Scanner{
				Resolver: &domain.Resolver{Root: h.Dir},
				// A volume is inactive only if the guest has just left this host.
				FirstExtents: func(context.Context, string) (map[string]lvm.Extent, error) { return nil, nil },
			}
			layers, err = scanner.DiskChain(ctx, dom.Disks[i])
		}
	}
	for i := range layers {
		if strings.HasPrefix(layers[i].Path, "/dev/") {
			layers[i].Path = h.Dir + layers[i].Path
		}
	}
	return layers, err
}
