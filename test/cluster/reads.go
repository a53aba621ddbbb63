package cluster

import (
	"context"
	"errors"
	"strings"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/base/run"
	"virtlvm/internal/san/vgread"
	"virtlvm/test/san"
)

// ReadOf is the What of the points around a direct read, such as "read header vg_san". Each listing begins with the header.
func ReadOf(part, vg string) string { return strings.TrimSpace(san.ToolRead + " " + part + " " + vg) }

// IsRead reports whether a point is at a direct read.
func (p Point) IsRead() bool { return p.Kind == "look" && strings.HasPrefix(p.What, san.ToolRead+" ") }

// SeeVG is san.Host.SeeVG with the uevent of the LUNs.
func (h *Host) SeeVG(vg string, sees bool) {
	assert.NoError(h.Cluster.T, h.LVM.SeeVG(vg, sees))
	if d := h.Daemon(); d != nil {
		d.Node.Metadata.Rebind()
	}
}

// readPV is the vgread.ReadAt of one daemon process.
func (d *Daemon) readPV(ctx context.Context, device string, offset, length int64) (data []byte, err error) {
	h := d.Host
	read := h.LVM.Describe(device, offset)
	if err := d.faultOfRead(ctx, read); err != nil {
		return nil, err
	}
	err = Around(ctx, d, "look", ReadOf(read.Part, read.VG), func() error {
		h.Reads.note(read.Part)
		if ctx.Value(TracedKey{}) != nil {
			h.TracedReads.note(read.Part)
		}
		ctx, cancel := context.WithTimeout(ctx, min(vgread.ReadTimeout, h.LVMTimeout.Get()))
		defer cancel()
		data, err = h.LVM.ReadAt(ctx, device, offset, length)
		return err
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, errors.Join(directio.ErrStalled, err)
	}
	return data, err
}

// faultOfRead lets Cluster.Fault fail a listing. The daemon turns to LVM after a failed read, so the fault lasts until it has failed
// the next report too.
func (d *Daemon) faultOfRead(ctx context.Context, read san.Read) error {
	if d.c.Fault.Get() == nil || ctx.Value(TracedKey{}) == nil {
		return nil
	}
	if err := d.unlisted.Load(); err != nil {
		return *err
	}
	if read.Part != san.PartHeader || read.VG == "" {
		return nil
	}
	err := d.c.FaultOf(ctx, LVMQuery)
	if err != nil {
		d.unlisted.Store(&err)
	}
	return err
}

// faultOfQuery is Cluster.FaultOf for a program that changes nothing.
func (d *Daemon) faultOfQuery(ctx context.Context, cmd run.Cmd) error {
	isReport := cmd.Name == "lvs" || cmd.Name == "vgs"
	if isReport && ctx.Value(TracedKey{}) != nil {
		if err := d.unlisted.Swap(nil); err != nil {
			return *err
		}
	}
	return d.c.FaultOf(ctx, LVMQuery)
}
