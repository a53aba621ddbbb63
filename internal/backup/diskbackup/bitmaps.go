package diskbackup

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"time"

	"virtlvm/internal/backup/storagedaemon"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// MaxBitmaps is the number of backup directories for which a disk tracks changes.
const MaxBitmaps = 8

const bitmapTimeout = 5 * time.Minute

var ownBitmap = regexp.MustCompile(`^` + storage.BitmapPrefix + `\d{8}T[\w-]+$`)

// bitmapName includes the target, so that one disk is never mistaken for another. Names sort by time.
func bitmapName(id, target string) string { return storage.BitmapPrefix + id + "-" + target }

// storedBitmaps returns the bitmaps of backups in an image, and whether each has recorded every write.
func (j Job) storedBitmaps(ctx context.Context, l Layer) (map[string]bool, error) {
	found := map[string]bool{}
	if !l.HasBitmaps {
		return found, nil
	}
	file, files := l.protocol()
	name := qemuimg.JSONName(qemuimg.Node{"driver": storage.Qcow2, "file": file})
	all, err := qemuimg.Tool{Runner: j.Files.Runner(files...)}.Bitmaps(ctx, name)
	for _, b := range all {
		if ownBitmap.MatchString(b.Name) {
			found[b.Name] = b.Valid()
		}
	}
	return found, err
}

// addBitmap is not interrupted, because an abandoned request could add the bitmap after the cleanup.
func (j Job) addBitmap(ctx context.Context, d *disk, name string) error {
	if name == "" || ctx.Err() != nil {
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bitmapTimeout)
	defer cancel()
	j.ledger(d).set(ctx, name, pending)
	d.added, d.found[0][name] = append(d.added, name), true
	if d.live {
		return j.Libvirt.AddBitmap(ctx, j.Manifest.UUID, d.Target, name)
	}
	return editTop(ctx, j.Files, j.Libvirt, d.chain[0], func(m *storagedaemon.Monitor, node string) {
		m.Do("block-dirty-bitmap-add", args{"node": node, "name": name, "persistent": true})
	})
}

// obsolete returns the bitmaps that are no longer needed once the backup is committed: those of earlier backups in
// this directory, those of failed backups, and the oldest ones beyond MaxBitmaps. A disk that gets no bitmap keeps none.
func (j Job) obsolete(ctx context.Context, d *disk, earlier []string) (names []string) {
	if d.untracked() != "" {
		return nil
	}
	if d.Bitmap != "" {
		j.ledger(d).set(ctx, d.Bitmap, committed)
	}
	states := j.ledger(d).states(ctx)
	known := slices.Collect(maps.Keys(states))
	for _, found := range d.found {
		known = slices.AppendSeq(known, maps.Keys(found))
	}
	slices.Sort(known)
	kept := 1
	for _, name := range slices.Backward(slices.Compact(known)) {
		superseded := slices.ContainsFunc(earlier, func(id string) bool { return name == bitmapName(id, d.Target) })
		switch {
		case name == d.Bitmap:
		case d.Bitmap == "" || superseded || states[name] == pending || kept == MaxBitmaps:
			names = append(names, name)
		default:
			kept++
		}
	}
	return names
}

func (j Job) removeBitmaps(ctx context.Context, d *disk, names []string) (failed error) {
	ctx, cancel := context.WithTimeout(ctx, bitmapTimeout)
	defer cancel()
	for _, name := range names {
		err := j.removeBitmap(ctx, d, name)
		if failed = errors.Join(failed, err); err == nil {
			j.ledger(d).remove(ctx, name)
		}
	}
	return failed
}

// RemoveBitmaps removes stored bitmaps from an image that nothing has open.
func RemoveBitmaps(ctx context.Context, files *hostfile.FS, keys Secrets, image Layer, names []string) error {
	return editTop(ctx, files, keys, image, func(m *storagedaemon.Monitor, node string) {
		for _, name := range names {
			m.Do("block-dirty-bitmap-remove", args{"node": node, "name": name})
		}
	})
}

// removeBitmap never writes to a shared image. While the guest is shut off, it changes only the top layer.
func (j Job) removeBitmap(ctx context.Context, d *disk, name string) error {
	if !d.live {
		if _, present := d.found[0][name]; !present {
			return nil
		}
		return RemoveBitmaps(ctx, j.Files, j.Libvirt, d.chain[0], []string{name})
	}
	var backing []string
	for i, l := range d.chain {
		switch _, present := d.found[i][name]; {
		case present && l.Shared:
			return nil
		case present && i > 0:
			backing = append(backing, l.Path)
		}
	}
	return j.Libvirt.RemoveBitmap(ctx, j.Manifest.UUID, d.Target, name, backing...)
}
