package backupdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"virtlvm/internal/disk/hostfile"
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
	if base.Checksum, err = r.prepareMerge(ctx, reader, chain); err == nil {
		err = r.retire(ctx, parent, base)
	}
	if err != nil {
		return err
	}
	images[0].File.Inode, images[1].File.Inode = 0, 0 // qemu-img opens both for writing
	qemuimg.Announce(reader.Progress, "merging "+target, top.Size)
	if err := reader.run(ctx, chain, reader.Progress, []string{"qemu-img", "commit", "-p", "-d", "-r", fmt.Sprint(r.FS.Bandwidth), "-t", "writeback", "-f", storage.Qcow2, chain.name()}); err != nil {
		return err
	}
	d.Merged.Parent = base.Parent
	if d.Merged.Checksum, err = r.seal(ctx, base, id); err != nil {
		return err
	}
	return r.install(ctx, m, d, base.File)
}

// install replaces the image of a disk with the file that its field Merged describes.
func (r Repo) install(ctx context.Context, m Manifest, d Disk, merged hostfile.File) error {
	if err := r.store(ctx, m.with(d)); err != nil { // it accepts either image
		return err
	}
	if err := r.FS.Replace(ctx, merged.Path, r.path(ImageName(m.ID, d.Target))); err != nil {
		return err
	}
	return r.store(ctx, m.with(d.afterMerge()))
}

// prepareMerge checks that a merge can succeed. It stores the sums of the blocks of the base that will not change.
func (r Repo) prepareMerge(ctx context.Context, reader Reader, c Chain) (stable Checksum, err error) {
	top, base := c.Images[0], c.Images[1]
	err = r.FS.Unlocked(ctx, top.File)
	if err == nil {
		err = r.FS.Unlocked(ctx, base.File)
	}
	if err == nil && c.Encrypted() { // this opens the images with the passphrase
		err = reader.run(ctx, c, io.Discard, []string{"qemu-img", "map", "--output=json", "--max-length=512", "-f", storage.Qcow2, c.name()})
	}
	if err == nil && base.Blocks == "" { // version 1
		if err = r.verifyImage(ctx, base); err == nil {
			base.Checksum, err = r.seal(ctx, base, base.ID)
		}
	}
	if err != nil {
		return stable, err
	}
	footprint, err := r.footprint(ctx, top, base)
	if err == nil {
		_, err = r.FS.Plan(ctx, base.File.Path+tempSuffix, footprint.Added+2*sumSize*int64(blocksIn(base.Size)), true)
	}
	if err != nil {
		return stable, err
	}
	changed := changedBlocks(footprint, blocksIn(base.Size))
	stable, err = r.editSums(ctx, base, base.Size, base.ID, func(image *hostfile.Handle, s sums) error {
		// A block gets a new sum, so damage in a part of it that remains must be found now.
		err := r.compare(ctx, s, image, base, func(i int) bool { replaced, ok := changed[i]; return ok && replaced < blockSize })
		for i := range s.values {
			if _, ok := changed[s.first+i]; ok {
				s.values[i] = unknown
			}
		}
		return err
	})
	if err != nil {
		return stable, r.mark(ctx, base.name(), err)
	}
	if err := r.FS.Unshare(ctx, top.File, top.File.Path+tempSuffix); err != nil {
		return stable, err
	}
	return stable, r.FS.Unshare(ctx, base.File, base.File.Path+tempSuffix)
}

func (r Repo) footprint(ctx context.Context, top, base Link) (f storage.Footprint, err error) {
	err = r.FS.Use(ctx, top.File, func(from *hostfile.Handle) error {
		return r.FS.Use(ctx, base.File, func(to *hostfile.Handle) (err error) {
			f, err = storage.CommitFootprint(r.tableReader(ctx, top, from), r.tableReader(ctx, base, to), base.File.Size)
			return err
		})
	})
	return f, err
}

func (r Repo) tableReader(ctx context.Context, l Link, open *hostfile.Handle) storage.Reader {
	open.Advise(unix.FADV_RANDOM)
	f := r.reader(ctx, l.name(), open)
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
func (r Repo) retire(ctx context.Context, m Manifest, l Link) error {
	if !m.retired {
		if err := r.unlist(ctx, m.ID); err != nil {
			return err
		}
		if err := r.FS.Replace(ctx, r.path(m.fileName()), r.path(m.ID+retiredSuffix)); err != nil {
			return err
		}
	}
	m.retired = true
	return r.store(ctx, m.with(l.Disk))
}
