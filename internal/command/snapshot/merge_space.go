package snapshot

import (
	"cmp"
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// prepareBase repeats the checks under the locks, and makes room in the base for the content of the top layer.
func (m *merger) prepareBase(ctx context.Context) error {
	if m.ZeroFrom == 0 {
		if err := m.cancelled(); err != nil {
			return err
		}
		if err := m.recheck(ctx, m.Step); err != nil {
			return err
		}
	}
	top, topErr := m.contentOf(ctx, m.Top)
	below, err := m.contentOf(ctx, m.Base)
	if err := cmp.Or(topErr, err); err != nil {
		return err
	}
	if m.Size = top.VirtualSize(); m.Base.Format == deps.FormatRaw {
		return m.fitRaw(ctx, below)
	}
	size, err := m.measure(ctx, top, below)
	if err == nil {
		_, err = m.MakeRoom(ctx, m.s.work, below.Volume, size)
	}
	return err
}

// contentOf reads the header of a held layer.
func (m *merger) contentOf(ctx context.Context, l chain.Layer) (v storage.Volume, err error) {
	v.Image.Image = l.Image
	if v.Volume, err = m.requireVolume(ctx, l); err == nil && driverOf(l) != deps.FormatRaw {
		v.Image.Header, err = storage.ReadHeader(ctx, m.Resolver.Root+l.Path, driverOf(l))
	}
	return v, err
}

// measure returns the size that the volume of a qcow2 base needs.
func (m *merger) measure(ctx context.Context, top, below storage.Volume) (int64, error) {
	options := below.Image.Header.Options
	full, err := m.Sizer().VolumeSize(ctx, deps.FormatQcow2, m.Size, 0, options...)
	if err != nil {
		return 0, err
	}
	full += deps.KeySpace(below.Image)
	growth, err := qemuimg.CommitGrowth(ctx, m.Resolver.Root+m.Top.Path, m.Resolver.Root+m.Base.Path)
	if err != nil {
		return 0, err
	}
	usage, err := storage.ReadUsage(ctx, m.Resolver.Root+m.Base.Path)
	if err != nil { // lazy reference counts are out of date after a crash
		usage.End = below.Size
	}
	// An empty image bounds the new top-level tables, and the tables of each bitmap, which has one bit per 64 KiB.
	tables := deps.EmptySize(qemuimg.ImageSpec{Size: m.Size, Options: options}) + m.Size>>19
	need := usage.End + growth + tables*int64(2+max(top.Image.Header.Bitmaps, below.Image.Header.Bitmaps))
	if !below.Thin() && m.Size > below.VirtualSize() {
		return max(need, full), nil
	}
	disk, depth := m.liveDisk()
	if depth != 1 {
		return need, nil
	}
	// The guest keeps writing, but a nearly full VG must not prevent the merge that frees space in it.
	wanted, err := m.Sizer().ThinSize(ctx, below.VG, m.Size, need+m.unflushed(ctx, disk.Target))
	return max(need, min(wanted, full, below.Size+below.VGFree)), err
}

// unflushed estimates the data in the top layer that the tables on the disk do not map yet.
func (m *merger) unflushed(ctx context.Context, target string) int64 {
	usage, err := storage.ReadUsage(ctx, m.Resolver.Root+m.Top.Path)
	tolerate.Log(ctx, "read the allocation of a layer", err) // without it all data counts
	written, err := m.Virt.Written(ctx, m.s.UUID, target)
	tolerate.Log(ctx, "determine how much a guest has written", err) // the commit fails safely if it runs out of space
	return max(0, written-usage.End)
}

// fitRaw extends a raw base to the size of a resized disk. The new space shows through the top layer, so no guest may
// start until it is zeroed. A running QEMU sees it only when the commit begins.
func (m *merger) fitRaw(ctx context.Context, below storage.Volume) (err error) {
	if m.ZeroFrom == 0 && (below.VirtualSize() == m.Size || m.Zeroed && below.VirtualSize() > m.Size) {
		return nil
	}
	if done, err := m.jobDone(ctx); err != nil {
		return err
	} else if done {
		return m.endZeroing(ctx, below.Volume)
	}
	need := m.Size + below.Image.Header.Keys.Length
	if need-below.Size > below.VGFree {
		return deps.NoSpace(below.VG, need-below.Size, below.VGFree)
	}
	m.ZeroFrom = cmp.Or(m.ZeroFrom, min(below.VirtualSize(), m.Size))
	if err := m.invalidate(ctx); err != nil {
		return err
	}
	if err := m.retag(ctx, m.Base, []string{model.TagIncomplete + m.c.Key}, nil); err != nil {
		return err
	}
	if below.Volume, err = m.MakeRoom(ctx, m.s.work, below.Volume, need); err != nil {
		return err
	}
	return m.startJob(ctx, phaseZero, job.Steps(phaseZero, qemuimg.ZeroCommand(below.Image, m.ZeroFrom, below.VirtualSize()-m.ZeroFrom)))
}

func (m *merger) endZeroing(ctx context.Context, v model.Volume) error {
	if err := m.retag(ctx, m.Base, nil, deps.EraseTags(v)); err != nil {
		return err
	}
	m.ZeroFrom, m.Zeroed, m.Job = 0, true, ""
	return cmp.Or(m.store(ctx), m.cancelled())
}
