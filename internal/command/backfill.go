package command

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// backfillCause begins the cause of the commands that complete an import or a restore. They run for root, who has started the guest
// in this way.
const backfillCause = "operator uid 0, "

// BackfillPurpose describes the commands that fill a volume with model.TagRestoring.
func BackfillPurpose(v model.Volume) string { return v.Backfill() + " of " + v.Name() }

// BackfillCause returns their cause.
func BackfillCause(v model.Volume) string { return backfillCause + BackfillPurpose(v) }

// IsBackfill reports whether a command is the copy of an import or a restore, which is repeated until the volume is complete.
func (c Command) IsBackfill() bool { return c.backfillRefusal() != nil }

// backfillRefusal returns the error for a command that must wait for this one, or nil if this is no backfill.
func (c Command) backfillRefusal() error {
	activity, volume, hasPurpose := strings.Cut(strings.TrimPrefix(c.Cause, backfillCause), " of ")
	if c.Kind != api.KindVolumeFlatten || !hasPurpose || !strings.HasPrefix(c.Cause, backfillCause) {
		return nil
	}
	for _, t := range c.Targets {
		if t.Volume.VG == "" {
			return api.StillCopying(activity, t.Name, volume)
		}
	}
	return nil
}

// BackfillGivesWay is the reason with which a backfill is cancelled for another command. It is no failure of the copy.
const BackfillGivesWay = "another command needs the guest; the copy resumes afterwards"

// aheadOfBackfill are the types that need a guest to themselves, but not all of its disks. Unlike those of journal.Entry.Admits, they
// switch images or run a job of their own, so a backfill stops for them. It loses nothing, because it keeps what it has copied.
var aheadOfBackfill = []string{
	api.KindGuestMove, api.KindGuestResolve, api.KindVolumeExport, api.KindVolumeFlatten, api.KindVolumeMove, api.KindVolumePVMove,
	api.KindVolumeRelocate, api.KindVolumeSnapshot,
}

// interruptBackfill ends a holder that is a backfill, if a planned command takes precedence and does not need the volume that is being
// filled. It reports whether it has.
func (m *Manager) interruptBackfill(ctx context.Context, holder Command, kind string, targets []Target) bool {
	isFilled := func(t Target) bool {
		return t.Volume.VG != "" && slices.ContainsFunc(holder.Targets, func(held Target) bool { return held.Volume == t.Volume })
	}
	if !holder.IsBackfill() || !slices.Contains(aheadOfBackfill, kind) || slices.ContainsFunc(targets, isFilled) {
		return false
	}

	defer api.WaitingFor(ctx, "the interruption of a copy")()
	m.Interrupt(ctx, BackfillGivesWay, func(c Command) bool { return c.ID == holder.ID })
	now, err := m.Journal.Entry(ctx, holder.ID)
	return err == nil && ctx.Err() == nil && now.State.Final()
}
