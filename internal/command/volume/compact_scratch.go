package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// scratchVolume is the volume to which a compaction rewrites an image. It is zero if there is none.
type scratchVolume struct {
	model.Volume
	key string // of the command that created it
	// pending is set while the original is tagged as incomplete by that command. The scratch volume is then verified,
	// and is the only complete copy.
	pending bool
}

func scratchName(original model.Volume) string {
	return original.VG + "/virtlvm-compact-" + original.ID.LV
}

// findScratch returns the scratch volume of an original. It ignores a volume that has the name but not the tag.
func findScratch(ctx context.Context, d deps.Deps, original model.Volume) (scratchVolume, error) {
	volume, err := d.Engine.Lookup(ctx, scratchName(original))
	if inventory.IsGone(err) {
		return scratchVolume{}, nil
	}
	if err != nil {
		return scratchVolume{}, err
	}
	if _, isScratch := volume.HasTagOf(model.TagCompacts); !isScratch {
		return scratchVolume{}, nil
	}

	key, _ := volume.HasTagOf(model.TagCommand)
	return scratchVolume{Volume: volume, key: key, pending: original.HasTag(model.TagIncomplete + key)}, nil
}

// checkNotScratch refuses to destroy a pending scratch volume, which is the only complete copy of its original.
func checkNotScratch(ctx context.Context, d deps.Deps, volume model.Volume) error {
	originalLV, isScratch := volume.HasTagOf(model.TagCompacts)
	if !isScratch {
		return nil
	}

	key, _ := volume.HasTagOf(model.TagCommand)
	original, err := d.Engine.Lookup(ctx, volume.VG+"/"+originalLV)
	if original.HasTag(model.TagIncomplete + key) {
		return refuse.InUse("%s contains the only complete copy of %s; run %s",
			volume.Name(), original.Name(), api.Advise("virtlvm volume compact %s", original.Name()))
	}
	if inventory.IsGone(err) {
		return nil
	}
	return err
}

// removeScratch removes the scratch volume of an original, unless it is pending. The note says what remains.
func (k volumeCompact) removeScratch(ctx context.Context, work activation.Owner, original model.Volume) (note api.Text, err error) {
	scratch, err := findScratch(ctx, k.Deps, original)
	if err != nil {
		return api.Text{}, err
	}
	if scratch.key == "" {
		return api.Text{}, nil
	}
	if scratch.pending {
		return resumeNote(original), nil
	}

	// The scratch volume of another command may be removed only under the lock of the original. It gets this command's
	// tags first, because Discard keeps any other volume.
	if scratch.key != work.Key {
		if !k.Locking().Holds(work, original) {
			return api.Text{}, nil
		}
		if err := k.Engine.Retag(ctx, work, scratch.Volume, creatorTags(work.Key), creatorTags(scratch.key)); err != nil {
			return api.Text{}, err
		}
	}
	return dest.NewVolume(k.Deps, work, scratch.Name()).Discard(deps.SilenceOf(k.Deps).Discarding(ctx))
}

// creatorTags returns the tags of an incomplete volume that the command with a key has created.
func creatorTags(key string) []string {
	return []string{model.TagCommand + key, model.TagIncomplete + key}
}

// resumeNote tells the administrator how a volume with a pending scratch volume becomes usable again.
func resumeNote(original model.Volume) api.Text {
	return api.Textf("its data is safe in %s, and %s or a start with virtlvm on any host copies it back",
		scratchName(original), api.Advise("virtlvm volume compact %s", original.Name()))
}

// copyBack overwrites an original that the command holds with the image on its scratch volume. It does not begin if that
// image is no smaller than the original's.
func (k volumeCompact) copyBack(ctx context.Context, work activation.Owner, original model.Volume, scratch scratchVolume) error {
	if !k.Locking().Holds(work, scratch.Volume) {
		if _, err := k.Engine.Acquire(ctx, work, scratch.Name(), model.RoleMirror); err != nil {
			return err
		}
	}
	usage, err := storage.ReadUsage(ctx, k.deviceByUUID(scratch.Volume))
	if err != nil {
		return err
	}
	length := copyplan.RoundUp(usage.End, managedlv.Mebibyte)
	if !scratch.pending && length >= k.Sizer().ImageEnd(ctx, original) {
		return nil
	}

	tags := []string{model.TagIncomplete + scratch.key, model.TagCompacting}
	if err := k.Engine.Retag(ctx, work, original, tags, nil); err != nil {
		return err
	}
	if err := copyVerified(ctx, k.deviceByUUID(scratch.Volume), k.deviceByUUID(original), length); err != nil {
		return err
	}
	return k.Engine.Retag(ctx, work, original, nil, tags)
}

// deviceByUUID returns a path to an active volume that a rename cannot redirect.
func (k volumeCompact) deviceByUUID(volume model.Volume) string {
	return k.Resolver.Root + "/dev/disk/by-id/dm-uuid-" + volume.ID.DMUUID()
}

// copyVerified copies the first length bytes of a device, and reads each part back from the storage.
func copyVerified(ctx context.Context, from, to string, length int64) (err error) {
	const chunk = 16 * managedlv.Mebibyte
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, target.Close()) }()

	for offset := int64(0); offset < length; offset += chunk {
		part := storage.Range{Offset: offset, Length: min(chunk, length-offset)}
		data, err := storage.Read(ctx, from, part)
		if err != nil {
			return err
		}
		if _, err := target.WriteAt(data, offset); err != nil {
			return err
		}

		stored, err := storage.Read(ctx, to, part)
		if err != nil {
			return err
		}
		if !bytes.Equal(data, stored) {
			return fmt.Errorf("the copy differs after offset %d", offset)
		}
	}
	return nil
}
