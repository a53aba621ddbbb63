package diskbackup

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/disk/storage"
)

// Reasons for which a disk is compared with its parent, although it has a valid bitmap.
const (
	requested     = "that was requested"
	Suspected     = "a comparison in another directory has found missed changes"
	unidentified  = "an earlier release wrote the previous backup"
	replacedImage = "one of its images was moved, merged, flattened or replaced"
	exposedImage  = "'virtlvm run' or 'volume activate' has given write access to it"
	changedEnd    = "its data has changed without a write, as when a disk is shrunk and grown again"
)

func (l Layer) identity(backing bool) backupdir.Identity {
	if l.File == nil {
		return backupdir.Identity{Volume: l.Volume, Exposed: l.Exposed}
	}
	id := backupdir.Identity{Path: l.File.Path}
	if l.File.Device == 0 { // a device node is created anew at each boot
		id.Inode = l.File.Inode
	}
	if backing {
		id.Modified = l.File.Modified
	}
	return id
}

// doubt returns why the disk must be compared with its parent, or "". A bitmap records only the writes to its own layers.
// So the lowest of them, and all images below it, must be the very ones that the parent has seen.
func (j Job) doubt(d *disk, parent backupdir.Disk, created time.Time) string {
	if j.Compare {
		return requested
	}
	if created.Before(j.Suspect) {
		return Suspected
	}
	if len(parent.Identities) == 0 {
		return unidentified
	}
	if wasExposed(d.Identities, parent.Identities) {
		return exposedImage
	}
	origin := slices.IndexFunc(parent.Identities, d.Identities[d.depth-1].Same)
	if origin < 0 || !slices.Equal(parent.Identities[origin+1:], d.Identities[d.depth:]) {
		return replacedImage
	}
	return ""
}

// wasExposed reports whether a program that need not mark its writes has had one of the images since an earlier backup.
func wasExposed(images, earlier []backupdir.Identity) bool {
	for _, image := range images {
		var seen string
		if i := slices.IndexFunc(earlier, image.Same); i >= 0 {
			seen = earlier[i].Exposed
		}
		if image.Exposed != seen {
			return true
		}
	}
	return false
}

// reliesOnBitmap reports whether only the marked blocks of a disk are read.
func (d *disk) reliesOnBitmap() bool { return d.Parent != "" && !d.Compared() }

// checkEnd orders a comparison if the disk may have been shrunk and grown again, which no bitmap records. That loses all data
// from some offset on. If it has lost any that is unmarked, it has thus lost the parent's last unmarked block.
func (j Job) checkEnd(ctx context.Context, d *disk, from source) error {
	err := j.withParent(ctx, d, func(parent backupdir.Source) error {
		return from.connect(ctx, d.VirtualSize, func(disk *nbd.Conn, changes []*nbd.Conn) error {
			last, err := lastUnmarked(ctx, parent, changes)
			if err != nil || last == nil {
				return err
			}
			equal, err := j.equalsStored(ctx, disk, parent, *last)
			if err == nil && !equal {
				d.Comparison.Reason = changedEnd
			}
			return err
		})
	})
	if err == nil || ctx.Err() != nil || api.KindOf(err) == api.KindUnknown {
		return err
	}
	// Unlike this check, the comparison recognises a damaged parent.
	d.Comparison.Reason = fmt.Sprintf("its last block cannot be checked: %v", err)
	return nil
}

// storedBlock is a block with data in a chain.
type storedBlock struct {
	offset int64
	image  int // index in the chain
}

// lastUnmarked returns the last block that has data in the parent and is in none of the changes, or nil.
func lastUnmarked(ctx context.Context, parent backupdir.Source, changes []*nbd.Conn) (last *storedBlock, _ error) {
	err := parent.WithLayout(ctx, parent.Chain, func(layout backupdir.Layout) error {
		for at := (parent.Chain.VirtualSize - 1) / window * window; at >= 0 && last == nil; at -= window {
			stored, err := layout.Data(storage.Range{Offset: at, Length: min(window, parent.Chain.VirtualSize-at)})
			if err != nil {
				return err
			}
			if len(stored) == 0 {
				continue
			}
			marked, err := reported(at, changes...)
			if err != nil {
				return err
			}
			for offset, image := range stored {
				if !marked.has(offset) && (last == nil || offset > last.offset) {
					last = &storedBlock{offset, image}
				}
			}
		}
		return nil
	})
	return last, err
}

// equalsStored compares one block. It opens only the image with that block, because each encrypted one takes seconds.
func (j Job) equalsStored(ctx context.Context, disk *nbd.Conn, parent backupdir.Source, b storedBlock) (bool, error) {
	parent.Chain.Images = parent.Chain.Images[b.image:][:1]
	parent.Unverified = true // the sums of a large image take long to read, and damage shows as a difference
	present := make([]byte, unit)
	previous := make([]byte, unit)
	err := j.exportChain(ctx, parent, func(ctx context.Context, export nbd.Export) error {
		image, err := nbd.Dial(ctx, export)
		if err != nil {
			return err
		}
		defer image.Close()
		if b.offset >= image.Size {
			return fmt.Errorf("%s has data beyond its end", parent.Chain.Images[0].File.Path)
		}
		where := []storage.Range{{Offset: b.offset, Length: min(unit, image.Size-b.offset)}}
		if err := image.Read(previous, where); err != nil {
			return err
		}
		return disk.Read(present, where)
	})
	return bytes.Equal(present, previous), err
}
