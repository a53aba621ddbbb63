package backupdir

import (
	"context"
	"os"

	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// merge replaces the increment of a backup's disk with a full image of the same name and content, so that later
// increments remain valid. The manifest accepts either image while they are exchanged.
func (r Repo) merge(ctx context.Context, reader Reader, b Backup, disk int) (err error) {
	d := &b.Disks[disk]
	name := ImageName(b.ID, d.Target)
	defer func() { _ = r.remove(context.WithoutCancel(ctx), name+tempSuffix) }() // otherwise the next prune does
	if d.Merged, err = r.writeFull(ctx, reader, b.Chains[disk], name+tempSuffix); err != nil {
		return err
	}
	if err := r.store(ctx, b.Manifest); err != nil {
		return err
	}
	if err := r.FS.Replace(ctx, r.path(name+tempSuffix), r.path(name)); err != nil {
		return err
	}
	*d = d.afterMerge()
	return r.store(ctx, b.Manifest)
}

func (r Repo) writeFull(ctx context.Context, reader Reader, c Chain, name string) (Checksum, error) {
	need, err := reader.Measure(ctx, c)
	if err == nil {
		_, err = r.FS.Plan(ctx, r.path(name), need, true)
	}
	if err != nil {
		return Checksum{}, err
	}
	header, err := reader.emptyImage(ctx, c)
	if err != nil {
		return Checksum{}, err
	}
	f, err := r.create(ctx, name, header, true)
	if err == nil {
		err = reader.flatten(ctx, c, storage.Qcow2, qemuimg.Node{"filename": f.Ref()}, f)
	}
	if err != nil {
		return Checksum{}, err
	}
	return r.checksum(ctx, f)
}

func (r Reader) emptyImage(ctx context.Context, c Chain) (image []byte, err error) {
	err = withScratch(nil, func(path string) (err error) {
		if err := (qemuimg.Tool{Runner: r.FS.Runner()}).Create(ctx, path, c.Spec()); err != nil {
			return err
		}
		if err := r.CopyKeys(ctx, c, path, storage.Qcow2); err != nil {
			return err
		}
		image, err = os.ReadFile(path)
		return err
	})
	return image, err
}
