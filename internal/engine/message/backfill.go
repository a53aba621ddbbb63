package message

import (
	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// StillCopying refuses work on a volume, or on all disks of its guest, while an import or a restore fills that volume. activity is
// a result of Backfill.
func StillCopying(activity, guest, volume string) error {
	return api.Errorf(api.KindInUse, "the %s of guest %s is still copying %s; retry when %s no longer reports the copy, "+
		"or stop the guest with %s and complete the copy with %s", activity, guest, volume,
		api.Advise("virtlvm guest show %s", guest), api.Advise("virtlvm guest stop %s", guest), api.Advise("virtlvm volume flatten %s", volume))
}

// Backfill names what fills a volume with model.TagRestoring.
func Backfill(v model.Volume) string {
	if v.Importing() {
		return "import"
	}
	return "restore"
}
