package backupdir

import (
	"slices"

	"virtlvm/internal/backup/nbdserver"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// BaseWithin returns the ID of the newest image that has a chain of at most some images, or "" if the whole chain is no longer.
func (c Chain) BaseWithin(images int) string {
	if len(c.Images) <= images {
		return ""
	}
	return c.Images[len(c.Images)-images].ID
}

// Split returns the images above a result of BaseWithin, and the rest.
func (c Chain) Split(base string) (above, rest []Link, _ error) {
	if base == "" {
		return nil, c.Images, nil
	}
	i := slices.IndexFunc(c.Images, func(l Link) bool { return l.ID == base })
	if i < 0 {
		return nil, nil, refuse("a prune has changed the chain of disk %s; repeat the command", c.Target)
	}
	return c.Images[:i], c.Images[i:], nil
}

// Served returns the name that opens the chain from the socket of Source.Serve.
func (c Chain) Served(socket string) string { return qemuimg.JSONName(c.served(socket)) }

// Below returns the name that opens an overlay on a device, with the chain from that socket below it. The header of the overlay
// must name no backing file, which QEMU cannot combine with NBD.
func (c Chain) Below(device, socket string) string {
	return qemuimg.JSONName(c.node(storage.Qcow2, qemuimg.Node{"filename": device}, c.served(socket)))
}

// Alone returns the name that opens such an overlay without the chain.
func (c Chain) Alone(device string) string {
	return qemuimg.JSONName(c.node(storage.Qcow2, qemuimg.Node{"filename": device}, nil))
}

func (c Chain) served(socket string) qemuimg.Node {
	return c.nodeWith(func(i int) qemuimg.Node { return nbdserver.Node(socket, i) })
}

// DataSize returns the bytes that some images take without compression.
func DataSize(images []Link) (total int64) {
	for _, image := range images {
		total += image.DataSize()
	}
	return total
}

// RestoredID returns the backup that is being restored into a volume with a backing image, or "" if that is no backup's.
func RestoredID(v model.Volume, backing string) string {
	id, isTagged := v.HasTagOf(model.TagRestoringBackup)
	if isTagged && IDOf(backing) != "" {
		return id
	}
	return IDOf(backing)
}
