package command

import (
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
