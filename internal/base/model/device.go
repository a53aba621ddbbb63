package model

// TagDevice + 1:STATE:UUID marks the destination of a move from a block device, which cannot be marked itself. The guest with
// that UUID cannot start. The 1 is the version of the format.
const TagDevice = "virtlvm.device="

// DeviceTags returns the forms of TagDevice for a guest. With withdrawn, the device is still current. With superseded, the move
// is committed or, if it is live, about to pivot.
func DeviceTags(uuid string) (withdrawn, superseded string) {
	return TagDevice + "1:withdrawn:" + uuid, TagDevice + "1:superseded:" + uuid
}
