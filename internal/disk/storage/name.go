package storage

// Name returns "vg/lv", or the path if the model describes an image file.
func (v Volume) Name() string {
	if v.VG == "" {
		return v.Image.Path
	}
	return v.Volume.Name()
}
