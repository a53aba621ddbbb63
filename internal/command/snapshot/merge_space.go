package snapshot

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// prepareBase repeats the checks under the locks, and makes room in the base for the content of the top layer.
func (m *merger) prepareBase(ctx context.Context) error {
	if !m.zeroing() { // the guest cannot start until the zeroing is complete, so nothing refuses or cancels that
		if err := m.checkNotCancelled(); err != nil {
			return err
		}
		if err := m.recheck(ctx, m.Step); err != nil {
			return err
		}
	}

	top, err := m.contentOf(ctx, m.Top)
	if err != nil {
		return err
	}
	below, err := m.contentOf(ctx, m.Base)
	if err != nil {
		return err
	}
	m.Size = top.VirtualSize()

	if m.Base.Format == storage.Raw {
		return m.fitRaw(ctx, below)
	}
	size, err := m.measure(ctx, top, below)
	if err != nil {
		return err
	}
	_, err = m.Destinations().MakeRoom(ctx, m.guest.work, below.Volume, size)
	return err
}

// contentOf reads the header of a held layer.
func (m *merger) contentOf(ctx context.Context, layer chain.Layer) (storage.Volume, error) {
	volume, err := m.requireVolume(ctx, layer)
	if err != nil {
		return storage.Volume{}, err
	}
	content := storage.Volume{Volume: volume, Image: storage.Layer{Image: layer.Image}}

	driver := driverOf(layer)
	if driver == storage.Raw { // it has no header
		return content, nil
	}
	content.Image.Header, err = storage.ReadHeader(ctx, m.Resolver.Root+layer.Path, driver)
	return content, err
}

// measure returns the size that the volume of a qcow2 base needs.
func (m *merger) measure(ctx context.Context, top, below storage.Volume) (int64, error) {
	full, err := m.Sizer().VolumeSize(ctx, storage.Qcow2, m.Size, 0, below.Image.Header.Options...)
	if err != nil {
		return 0, err
	}
	full += copyplan.KeySpace(below.Image)
	need, err := m.sizeAfterCommit(ctx, top, below)
	if err != nil {
		return 0, err
	}

	// A volume that is not thin must have room for the whole of a disk that has grown.
	if !below.Thin() && m.Size > below.VirtualSize() {
		return max(need, full), nil
	}
	disk, live := m.liveDisk()
	guestWritesTop := live && disk.baseDepth == 1
	if !guestWritesTop {
		return need, nil
	}

	// The guest keeps writing, but a nearly full VG must not prevent the merge that frees space in it.
	wanted, err := m.Sizer().ThinSize(ctx, below.VG, m.Size, need+m.unflushed(ctx, disk.Target))
	if err != nil {
		return 0, err
	}
	available := below.Size + below.VGFree
	return max(need, min(wanted, full, available)), nil
}

// sizeAfterCommit bounds the size of the image in a qcow2 base once it has the data that the top layer maps now.
func (m *merger) sizeAfterCommit(ctx context.Context, top, below storage.Volume) (int64, error) {
	growth, err := qemuimg.CommitGrowth(ctx, m.Resolver.Root+m.Top.Path, m.Resolver.Root+m.Base.Path)
	if err != nil {
		return 0, err
	}
	usage, err := storage.ReadUsage(ctx, m.Resolver.Root+m.Base.Path)
	if err != nil { // lazy reference counts are out of date after a crash
		usage.End = below.Size
	}

	// An empty image bounds the new top-level tables, and the tables of each bitmap, which has one bit per 64 KiB.
	bitmapSize := m.Size >> 19
	tables := copyplan.EmptySize(qemuimg.ImageSpec{Size: m.Size, Options: below.Image.Header.Options}) + bitmapSize
	bitmapCount := max(top.Image.Header.Bitmaps, below.Image.Header.Bitmaps)
	return usage.End + growth + tables*int64(2+bitmapCount), nil
}

// unflushed estimates the data in the top layer that the tables on the disk do not map yet.
func (m *merger) unflushed(ctx context.Context, target string) int64 {
	usage, err := storage.ReadUsage(ctx, m.Resolver.Root+m.Top.Path)
	tolerate.Log(ctx, "read the allocation of a layer", err) // without it all data counts

	written, err := m.Virt.Written(ctx, m.guest.UUID, target)
	tolerate.Log(ctx, "determine how much a guest has written", err) // the commit fails safely if it runs out of space

	return max(0, written-usage.End)
}

// fitRaw extends a raw base to the size of a resized disk. The new space shows through the top layer, so no guest may
// start until it is zeroed. A running QEMU sees it only when the commit begins.
func (m *merger) fitRaw(ctx context.Context, below storage.Volume) error {
	largerAndZeroed := m.Zeroed && below.VirtualSize() > m.Size
	fits := below.VirtualSize() == m.Size || largerAndZeroed
	if fits && !m.zeroing() {
		return nil
	}

	done, err := m.jobDone(ctx)
	if err != nil {
		return err
	}
	if done {
		return m.endZeroing(ctx, below.Volume)
	}
	return m.startZeroing(ctx, below)
}

// startZeroing tags a raw base as incomplete, extends it, and starts the job that zeroes the space beyond its data.
func (m *merger) startZeroing(ctx context.Context, below storage.Volume) error {
	need := m.Size + below.Image.Header.Keys.Length
	if missing := need - below.Size; missing > below.VGFree {
		return capacity.NoSpace(below.VG, missing, below.VGFree)
	}

	if !m.zeroing() { // otherwise the base may have been extended already, and the first offset stands
		m.ZeroFrom = min(below.VirtualSize(), m.Size)
	}
	if err := m.invalidate(ctx); err != nil {
		return err
	}
	if err := m.retag(ctx, m.Base, []string{model.TagIncomplete + m.cmd.Key}, nil); err != nil {
		return err
	}

	extended, err := m.Destinations().MakeRoom(ctx, m.guest.work, below.Volume, need)
	if err != nil {
		return err
	}
	below.Volume = extended

	zero := qemuimg.ZeroCommand(below.Image, m.ZeroFrom, below.VirtualSize()-m.ZeroFrom)
	return m.startJob(ctx, phaseZero, job.Steps(phaseZero, zero))
}

// endZeroing marks the base as complete again. A cancellation takes effect from here on.
func (m *merger) endZeroing(ctx context.Context, volume model.Volume) error {
	if err := m.retag(ctx, m.Base, nil, managedlv.EraseTags(volume)); err != nil {
		return err
	}

	m.ZeroFrom = 0
	m.Zeroed = true
	m.Job = ""
	if err := m.store(ctx); err != nil {
		return err
	}
	return m.checkNotCancelled()
}
