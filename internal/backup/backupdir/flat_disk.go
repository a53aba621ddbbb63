package backupdir

import (
	"virtlvm/internal/backup/nbdserver"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qcow2"
)

// flatDisk is the content of a chain as a raw export. QEMU would read such a chain a few clusters at a time, and the hidden clusters
// between them would have to be verified afterwards, as slowly.
type flatDisk struct{ *qcow2.Disk }

var _ nbdserver.Sparse = flatDisk{}

// flat returns the content of verified images, or nil if only QEMU can read them. If they are damaged, QEMU's reads report that.
func (s Source) flat(images openImages) nbdserver.File {
	chain, err := images.tables()
	if err != nil {
		return nil
	}
	fetch := func(image int, at qcow2.Extent, use func([]byte)) error {
		return images[image].Read(at.Offset, int(at.Length), use)
	}
	disk, err := qcow2.NewDisk(chain, fetch, s.verifiesAll())
	if err != nil {
		return nil
	}
	return flatDisk{disk}
}

// Read implements nbdserver.File.
func (d flatDisk) Read(offset int64, length int, use func([]byte)) error {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	if len(*buffer) < length {
		*buffer = hostfile.Buffer(length)
	}
	data := (*buffer)[:length]
	if _, err := d.ReadAt(data, offset); err != nil {
		return err
	}
	use(data)
	return nil
}
