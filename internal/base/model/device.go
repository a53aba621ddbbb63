package model

// DeviceTags returns the forms of TagDevice for a guest. With withdrawn, the device is still current. With superseded, the move
// is committed or, if it is live, about to pivot.
func DeviceTags(uuid string) (withdrawn, superseded string) {
	return TagDevice + "1:withdrawn:" + uuid, TagDevice + "1:superseded:" + uuid
}
