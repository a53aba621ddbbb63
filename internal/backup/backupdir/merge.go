package backupdir

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// merge commits the verified increment of a backup's disk into the image of its parent, which then takes the increment's
// name. It writes only what the increment hides, so this backup and all later ones are intact at every instant. The parent
// is retired first.
func (r Repo) merge(ctx context.Context, reader Reader, id, target string) error {
	checker := r.Checker(Headers)
	m, err := checker.load(ctx, id)
	if err != nil {
		return err
	}
	d, _ := m.Disk(target)
	images, problems := checker.chain(ctx, m, d)
	parent, err := checker.load(ctx, d.Parent)
	if err := cmp.Or(append(problems, err)...); err != nil {
		return err
	}
	chain, top, base := Chain{d, images}, images[0], images[1]
	stable, err := r.prepareMerge(ctx, reader, chain)
	if err == nil {
		err = r.retire(ctx, parent, base, stable)
	}
	if err != nil {
		return err
	}
	images[0].File.Inode, images[1].File.Inode = 0, 0 // qemu-img opens both for writing
	qemuimg.Announce(reader.Progress, "merging "+target, top.Size)
	if err := reader.run(ctx, chain, reader.Progress, []string{"qemu-img", "commit", "-p", "-d", "-t", "writeback", "-f", storage.Qcow2, chain.name()}); err != nil {
		return err
	}
	d.Merged.Parent = base.Parent
	if d.Merged.Checksum, err = r.seal(ctx, images[1].File, stable, id, target); err != nil {
		return err
	}
	if err := r.store(ctx, m.with(d)); err != nil { // it accepts either image
		return err
	}
	if err := r.FS.Replace(ctx, base.File.Path, top.File.Path); err != nil {
		return err
	}
	return r.store(ctx, m.with(d.afterMerge()))
}

// prepareMerge checks that a merge can succeed. It returns the sums of the blocks of the base that will not change.
func (r Repo) prepareMerge(ctx context.Context, reader Reader, c Chain) (sums, error) {
	top, base := c.Images[0], c.Images[1]
	for _, l := range c.Images[:2] {
		if err := r.FS.Unlocked(ctx, l.File); err != nil {
			return nil, err
		}
	}
	if c.Encrypted() { // this opens the images with the passphrase
		if err := reader.run(ctx, c, io.Discard, []string{"qemu-img", "map", "--output=json", "--max-length=512", "-f", storage.Qcow2, c.name()}); err != nil {
			return nil, err
		}
	}
	stable, err := r.loadSums(ctx, base.File, base)
	if err != nil {
		return nil, err
	}
	footprint, err := r.footprint(ctx, top, base)
	if err != nil {
		return nil, err
	}
	// A block gets a new sum, so damage in a part of it that remains must be found now.
	changed := changedBlocks(footprint, len(stable))
	if err := r.compare(ctx, base.File, stable, func(i int) bool { replaced, ok := changed[i]; return ok && replaced < blockSize }); err != nil {
		return nil, err
	}
	for i := range changed {
		stable[i] = unknown
	}
	if _, err := r.FS.Plan(ctx, base.File.Path+tempSuffix, footprint.Added+2*sumSize*int64(len(stable)), true); err != nil {
		return nil, err
	}
	return stable, cmp.Or(r.FS.Unshare(ctx, top.File, top.File.Path+tempSuffix), r.FS.Unshare(ctx, base.File, base.File.Path+tempSuffix))
}

func (r Repo) footprint(ctx context.Context, top, base Link) (f storage.Footprint, err error) {
	err = r.FS.Use(ctx, top.File, func(from *os.File) error {
		return r.FS.Use(ctx, base.File, func(to *os.File) (err error) {
			f, err = storage.CommitFootprint(tableReader(from), tableReader(to), base.File.Size)
			return err
		})
	})
	return f, err
}

func tableReader(f *os.File) storage.Reader {
	advise(f, unix.FADV_RANDOM)
	return func(r storage.Range) ([]byte, error) {
		data := make([]byte, r.Length)
		n, err := f.ReadAt(data, r.Offset)
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return data[:n], err
	}
}

// changedBlocks returns those of n blocks that a merge can write, each with the number of its bytes that no longer matter.
func changedBlocks(f storage.Footprint, n int) map[int]int64 {
	changed := map[int]int64{n - 1: 0} // appending fills up the last block
	each := func(ranges []storage.Range, visit func(i int, bytes int64)) {
		for _, r := range ranges {
			for i, end := r.Offset/blockSize, r.Offset+r.Length; i < int64(n) && i*blockSize < end; i++ {
				visit(int(i), min(end, (i+1)*blockSize)-max(r.Offset, i*blockSize))
			}
		}
	}
	each(f.Replaced, func(i int, bytes int64) { changed[i] += bytes })
	each(f.Updated, func(i int, _ int64) { changed[i] = 0 })
	return changed
}

// retire ends a backup's existence as a restore point, and records which blocks of one of its images remain valid.
func (r Repo) retire(ctx context.Context, m Manifest, l Link, stable sums) (err error) {
	if l.Checksum, err = r.storeSums(ctx, stable, l.Size, l.ID, l.Target); err != nil {
		return err
	}
	if !m.retired {
		if err := r.FS.Replace(ctx, r.path(m.fileName()), r.path(m.ID+retiredSuffix)); err != nil {
			return err
		}
	}
	m.retired = true
	return r.store(ctx, m.with(l.Disk))
}
