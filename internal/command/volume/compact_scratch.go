package volume

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// tagCompacts + LV name marks the scratch volume of a compaction.
const tagCompacts = "virtlvm.compacts="

// scratch is the volume to which a compaction rewrites an image. It is zero if there is none.
type scratch struct {
	model.Volume
	key string // of the command that created it
	// pending is set while the original is tagged as incomplete by that command. The scratch volume is then verified,
	// and is the only complete copy.
	pending bool
}

func scratchName(v model.Volume) string { return v.VG + "/virtlvm-compact-" + v.ID.LV }

func findScratch(ctx context.Context, d deps.Deps, of model.Volume) (scratch, error) {
	v, err := d.Engine.Lookup(ctx, scratchName(of))
	if _, ours := v.HasTagOf(tagCompacts); deps.IsNotFound(err) || err == nil && !ours {
		return scratch{}, nil
	}
	key, _ := v.HasTagOf(model.TagCommand)
	return scratch{v, key, err == nil && of.HasTag(model.TagIncomplete+key)}, err
}

// checkNotScratch refuses to destroy the only complete copy of a volume.
func checkNotScratch(ctx context.Context, d deps.Deps, v model.Volume) error {
	lv, isScratch := v.HasTagOf(tagCompacts)
	if !isScratch {
		return nil
	}
	of, err := d.Engine.Lookup(ctx, v.VG+"/"+lv)
	if key, _ := v.HasTagOf(model.TagCommand); of.HasTag(model.TagIncomplete + key) {
		return deps.InUse("%s contains the only complete copy of %s; run 'virtlvm volume compact %[2]s'", v.Name(), of.Name())
	}
	if deps.IsNotFound(err) {
		return nil
	}
	return err
}

// removeScratch removes a scratch volume that is not pending. That of another command requires the lock of the original.
func (k volumeCompact) removeScratch(ctx context.Context, w activation.Work, of model.Volume) (note string, err error) {
	s, err := findScratch(ctx, k.Deps, of)
	switch {
	case err != nil, s.key == "":
		return "", err
	case s.pending:
		return resumeNote(of), nil
	case s.key == w.Key:
	case !k.Holds(w, of):
		return "", nil
	default:
		tags := func(key string) []string { return []string{model.TagCommand + key, model.TagIncomplete + key} }
		if err := k.Engine.Retag(ctx, w, s.Volume, tags(w.Key), tags(s.key)); err != nil {
			return "", err
		}
	}
	return dest.NewVolume(k.Deps, w, s.Name()).Discard(ctx)
}

func resumeNote(v model.Volume) string {
	return fmt.Sprintf("; its data is safe in %s, and 'virtlvm guest start' or 'virtlvm volume compact %s' on any host copies it back", scratchName(v), v.Name())
}

// copyBack overwrites a volume that the command holds with the image on its scratch volume.
func (k volumeCompact) copyBack(ctx context.Context, w activation.Work, v model.Volume, s scratch) error {
	if !k.Holds(w, s.Volume) {
		if _, err := k.Engine.Acquire(ctx, w, s.Name(), model.RoleMirror); err != nil {
			return err
		}
	}
	device := func(v model.Volume) string { return k.Resolver.Root + "/dev/disk/by-id/dm-uuid-" + v.ID.DMUUID() }
	u, err := storage.ReadUsage(ctx, device(s.Volume))
	end := deps.RoundUp(u.End, deps.Mebibyte)
	if err != nil || !s.pending && end >= k.Sizer().ImageEnd(ctx, v) {
		return err
	}
	marks := []string{model.TagIncomplete + s.key, model.TagCompacting}
	if err := k.Engine.Retag(ctx, w, v, marks, nil); err != nil {
		return err
	}
	if err := copyVerified(ctx, device(s.Volume), device(v), end); err != nil {
		return err
	}
	return k.Engine.Retag(ctx, w, v, nil, marks)
}

// copyVerified copies the start of a device, and reads each part back from the storage.
func copyVerified(ctx context.Context, from, to string, length int64) (err error) {
	const chunk = 16 * deps.Mebibyte
	f, err := os.OpenFile(to, os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for at := int64(0); at < length; at += chunk {
		r := storage.Range{Offset: at, Length: min(chunk, length-at)}
		data, err := storage.Read(ctx, from, r)
		if err == nil {
			_, err = f.WriteAt(data, at)
		}
		if err != nil {
			return err
		}
		if stored, err := storage.Read(ctx, to, r); err != nil || !bytes.Equal(data, stored) {
			return cmp.Or(err, fmt.Errorf("the copy differs after offset %d", at))
		}
	}
	return nil
}
