package model

// Importing reports whether a volume still reads from the files of another hypervisor.
func (v Volume) Importing() bool {
	_, hasSource := v.HasTagOf(TagSource)
	return hasSource && v.HasTag(TagRestoring)
}

// PendingCopy completes the sentence "VOLUME ..." for an overlay that is filled while its guest runs, or returns "".
func (v Volume) PendingCopy() string {
	switch {
	case v.Importing():
		return "is still being imported"
	case v.HasTag(TagRestoring):
		return "is still being restored from a backup"
	}
	return ""
}

// The results of Volume.Backfill.
const (
	BackfillImport  = "import"
	BackfillRestore = "restore"
)

// Backfill names the activity that fills a volume with TagRestoring.
func (v Volume) Backfill() string {
	if v.Importing() {
		return BackfillImport
	}
	return BackfillRestore
}
