package backupdir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/qemuimg"
)

// A compressed image never changes. A prune only retires its backup, and rewrites several such images at once when that is worthwhile.
//
// Steps of a rewrite:
//  1. Copy the visible clusters of the images, verified, to a temporary file. Flush it, and store its sums.
//  2. Describe that file in the field Merged of the backup that stays, whose manifest then accepts either image.
//  3. Rename the file over that backup's image, and store the final manifest.
//  4. The sweep removes the other images, which nothing needs any more.
//
// Commit point: the rename. After a crash, every backup that has a manifest is intact, and the next prune removes the temporary file.

const (
	// rewriteShare is the inverse of the share of an image that the increments above it must reach before it is rewritten.
	rewriteShare = 4
	// mostRetired is the number of retired increments from which these alone are rewritten, to keep the chain short.
	mostRetired = 16
)

// stretch is the image of a backup that stays, followed by those below it that do not.
type stretch []Link

func (s stretch) compressed() bool { return slices.ContainsFunc(s, Link.Compressed) }

func (s stretch) base() Link { return s[len(s)-1] }

func (s stretch) increments() stretch { return s[:len(s)-1] }

func (s stretch) size() (total int64) {
	for _, l := range s {
		total += l.Size
	}
	return total
}

// shorten frees the space of a compressed stretch, if that is due or forced. Without room for it, it returns a note.
func (r Repo) shorten(ctx context.Context, progress io.Writer, s stretch, forced bool) (note string, _ error) {
	isLastChance := r.checkRoom(ctx, s, s.size()+s.size()/rewriteShare) != nil
	isWorthwhile := !s.base().Compressed() || s.increments().size() >= s.base().Size/rewriteShare
	if !forced && !isLastChance && !isWorthwhile {
		return "", r.postpone(ctx, progress, s, len(s.increments()) > mostRetired)
	}

	err := r.rewrite(ctx, progress, s)
	if !hostfile.IsFull(err) || forced {
		return "", err
	}
	note = fmt.Sprintf("the oldest image of %s keeps its space until there is room to rewrite it: %v", s[0].Target, err)
	return note, r.postpone(ctx, progress, s, len(s.increments()) > 1)
}

// checkRoom fails if the directory has no room for the new image of a stretch.
func (r Repo) checkRoom(ctx context.Context, s stretch, size int64) error {
	_, err := r.FS.Plan(ctx, s[0].File.Path+tempSuffix, size, true)
	return err
}

// postpone retires the backups below the top of a stretch.
func (r Repo) postpone(ctx context.Context, progress io.Writer, s stretch, joinIncrements bool) error {
	for _, l := range slices.Backward(s[1:]) {
		m, err := r.loadAny(ctx, l.ID)
		if err != nil {
			return err
		}
		if m.retired {
			continue
		}
		if err := r.retire(ctx, m, l); err != nil {
			return err
		}
	}
	if !joinIncrements {
		return nil
	}
	return r.rewrite(ctx, progress, s.increments())
}

func (r Repo) rewrite(ctx context.Context, progress io.Writer, s stretch) error {
	top := s[0]
	b, err := r.Checker(Headers).OpenDisk(ctx, top.ID, top.Target) // earlier merges have changed the images below the stretch
	if err != nil {
		return err
	}
	if err := r.checkRoom(ctx, s, s.base().Size); err != nil {
		return err
	}
	file, err := r.create(ctx, top.name()+tempSuffix, nil, true)
	if err != nil {
		return err
	}

	source := Source{Repo: r, Chain: b.Chain(top.Target)}
	d := source.Chain.Disk
	d.Merged.Parent = s.base().Parent
	d.Merged.Checksum, err = r.fillImage(ctx, file, top.ID, top.Target, func(out qcow2.Output) (err error) {
		d.Merged.Compression, err = source.Merge(ctx, len(s), out, progress)
		return err
	})
	if err != nil {
		return errors.Join(err, r.FS.Remove(context.WithoutCancel(ctx), file))
	}
	return r.install(ctx, b.Manifest, d, file)
}

// Merge writes a compressed image that can replace the first images of the chain. It verifies what it reads.
func (s Source) Merge(ctx context.Context, images int, out qcow2.Output, progress io.Writer) (Compression, error) {
	files, err := s.openAll(ctx)
	if err != nil {
		return Compression{}, err
	}
	defer files.close()
	chain, err := files.tables()
	if err != nil {
		return Compression{}, err
	}
	var backing string
	if images < len(chain) {
		backing = s.Chain.Images[images].name()
	}

	qemuimg.Announce(progress, "merging "+s.Chain.Target, s.Chain.VirtualSize)
	defer fmt.Fprintln(progress)
	var reported time.Time
	stored, err := qcow2.Merge(out, chain, images, backing, func(fraction float64) {
		if time.Since(reported) > time.Second {
			qemuimg.Report(progress, fraction)
			reported = time.Now()
		}
	})
	return Compression{Type: Zstd, Data: stored}, err
}
