package storage

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Immutable reports whether no guest can write to the volume.
func (v Volume) Immutable() bool { return v.Template() || v.Frozen() || v.HasTag(model.TagSuperseded) }

// Rival returns a use as a disk by another guest than the one with a UUID, if one of the two would write to the volume. The locks
// would then let only one of them run at a time.
func (v Volume) Rival(uuid string, readOnly bool) (use api.VolumeUse, found bool) {
	if readOnly && v.Immutable() {
		return api.VolumeUse{}, false
	}
	uses := v.Uses
	if v.Records != nil {
		uses = slices.Concat(uses, v.Records().Registered)
	}
	for _, u := range uses {
		isWritten := !readOnly || u.Role == string(model.RoleWritable)
		if u.Part == api.PartDisk && u.UUID != uuid && isWritten {
			return u, true
		}
	}
	return api.VolumeUse{}, false
}
