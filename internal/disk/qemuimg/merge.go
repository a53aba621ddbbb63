package qemuimg

import (
	"context"
	"encoding/json"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/storage"
)

// Bitmap is a persistent dirty bitmap.
type Bitmap struct {
	Name        string
	Granularity int64 // bytes
	Flags       []string
}

// Valid reports whether the bitmap has recorded every write.
func (b Bitmap) Valid() bool { return slices.Equal(b.Flags, []string{"auto"}) }

// Bitmaps lists the bitmaps of a qcow2 image that nothing writes. It needs no key.
func (q Tool) Bitmaps(ctx context.Context, path string) ([]Bitmap, error) {
	var info struct {
		Specific struct{ Data struct{ Bitmaps []Bitmap } } `json:"format-specific"`
	}
	res, err := q.run(ctx, nil, []string{"info", "-U", "--output=json", "-f", storage.Qcow2, path})
	if err == nil {
		err = json.Unmarshal(res.Stdout, &info)
	}
	if err != nil {
		return nil, api.Errorf(api.KindInternal, "cannot list the dirty bitmaps of %s: %v", path, err)
	}
	return info.Specific.Data.Bitmaps, nil
}

// Rebase changes only the backing image in the header of an overlay. key is nil unless the overlay is encrypted.
func (q Tool) Rebase(ctx context.Context, overlay api.Image, backing, format string, key []byte) error {
	if _, err := q.run(ctx, key, []string{"rebase", "-u", "-t", "none", "-F", format, "-b", backing, ChainName(storage.Layer{Image: overlay}, nil)}); err != nil {
		return api.Errorf(api.KindInternal, "cannot change the backing image of %s: %v", overlay.Path, err)
	}
	return nil
}

// ZeroCommand returns a command line after which a range of a raw or LUKS image reads as zeros. A running guest may
// have the image open, provided that it does not access the range.
func ZeroCommand(l storage.Layer, offset, length int64) []string {
	image := Node{"driver": storage.Raw, "file": Node{"filename": l.Path, "locking": "off"}}
	if l.Encrypted() {
		image["driver"], image["key-secret"] = storage.LUKS, keyID
	}
	return []string{
		"qemu-img", "convert", "-p", "-n", "-t", "none", "-f", "null-co", JSONName(Node{"size": length, "read-zeroes": true}),
		JSONName(Node{"driver": storage.Raw, "offset": offset, "size": length, "file": image}),
	}
}

// WithKeyFile adds the file with the key of encrypted images to a command line of qemu-img or qemu-nbd.
func WithKeyFile(argv []string, file string) []string {
	return slices.Concat(argv[:2], []string{"--object", "secret,id=" + keyID + ",file=" + file}, argv[2:])
}
