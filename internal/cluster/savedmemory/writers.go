package savedmemory

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Writing is activation.Acquirer.Writing. It voids the marks of volumes that a command, a process or an administrator has
// acquired for writing.
func (g *Guard) Writing(ctx context.Context, owner string, vols []model.Volume) (changed bool, _ error) {
	var written []model.Volume
	for _, v := range withSavedMark(vols) {
		kept, err := g.keepsContent(ctx, owner, v)
		if err != nil {
			return false, err
		}
		if !kept {
			written = append(written, v)
		}
	}
	if err := g.void(ctx, written); err != nil {
		return false, err
	}
	for _, v := range written {
		if isResumable(v) {
			api.Warn(ctx, api.WarnState, "", "a guest was saved with %s, and can no longer resume from that saved memory", v.Name())
		}
	}
	return len(written) > 0, nil
}

// ForetellWriting gives a plan the warning of Writing, for a volume that its command will acquire for writing.
func ForetellWriting(ctx context.Context, v model.Volume) {
	if isResumable(v) {
		api.Warn(ctx, api.WarnState, "", "a guest was saved with %s, and will no longer be able to resume from that saved memory", v.Name())
	}
}

// isResumable reports whether voiding the mark of a volume is a loss. No guest can write a frozen layer, so no image resumes on it. It
// can keep the mark of a save, because a start voids only those of the volumes that it writes.
func isResumable(v model.Volume) bool { return IsSaved(v) && !v.Frozen() }

// keepsContent reports whether an owner is known to lock a volume exclusively without changing what a guest reads there.
func (g *Guard) keepsContent(ctx context.Context, owner string, v model.Volume) (bool, error) {
	key, _, isCommand := model.CommandOf(owner)
	if !isCommand {
		return false, nil
	}
	c, found, err := g.Command(ctx, key)
	if err != nil {
		return false, err
	}
	if !found {
		return strings.HasPrefix(key, model.HeaderReadKey), nil
	}
	switch c.Kind {
	case api.KindBackupCreate, api.KindVolumeSnapshot, api.KindVolumeExport, api.KindGuestClone,
		api.KindGuestRegister, api.KindHAEnable, api.KindVolumeTemplate,
		api.KindVolumeCompact, api.KindVolumeFlatten, api.KindVolumePVMove, api.KindVolumeRelocate:
		return true, nil
	case api.KindVolumeCopy:
		var args api.CopyArgs
		if err := json.Unmarshal(c.Args, &args); err != nil {
			return false, err
		}
		return strings.TrimPrefix(args.Source, "/dev/") == v.Name(), nil
	}
	return false, nil
}

func withSavedMark(vols []model.Volume) []model.Volume {
	return slices.DeleteFunc(slices.Clone(vols), func(v model.Volume) bool { return markOf(v).state != stateSaved })
}

// void records that volumes are about to be written.
func (g *Guard) void(ctx context.Context, vols []model.Volume) error {
	now := time.Now()
	if err := g.setMarks(ctx, vols, func(m mark) mark { return m.voided(now) }); err != nil {
		return api.Errorf(api.KindOf(err), "cannot record that saved memory becomes outdated: %v; try again", err)
	}
	return nil
}
