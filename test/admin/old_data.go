package admin

import (
	"bytes"
	"os"

	"virtlvm/internal/disk/storage"
)

// checkOnlyImage fails if a qcow2 file has anything besides its image, such as the data of deleted volumes. The model finds old data
// in a raw disk, because it expects zeros in all new space.
func checkOnlyImage(path string) {
	data, err := os.ReadFile(path)
	must(err)
	size := int64(len(data))
	used, err := storage.ReadInUse(func(r storage.Range) ([]byte, error) { return data[min(r.Offset, size):min(r.End(), size)], nil }, size)
	must(err)

	image := bytes.Clone(data)
	storage.KeepOnly(image, 0, used.Within(storage.Range{Length: size}))
	if !bytes.Equal(image, data) {
		violated("a file has data outside its image: %s", path)
	}
}
