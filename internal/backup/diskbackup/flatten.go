package diskbackup

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/backup/nbdserver"
	"virtlvm/internal/backup/storagedaemon"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/storage"
)

// Flatten writes a full image with the content of a chain of backups. The same content always gives the same bytes, however
// the chain is divided. Only the Files, Libvirt and Progress of the Job are used.
func (j Job) Flatten(ctx context.Context, from backupdir.Source, out qcow2.Output) (err error) {
	c := from.Chain
	d := &disk{Disk: &backupdir.Disk{Target: c.Target, Source: c.Images[0].File.Path, VirtualSize: c.VirtualSize, Encryption: c.Encryption}}
	if d.keys, err = (backupdir.Reader{FS: j.Files}).Keys(ctx, c); err != nil {
		return err
	}
	return from.Serve(ctx, func(ctx context.Context, socket string) error {
		g := newGraph()
		var top any
		for i, l := range slices.Backward(c.Images) {
			name := fmt.Sprint("image", i)
			node := args{"driver": storage.Qcow2, "node-name": name, "read-only": true, "file": nbdserver.Node(socket, i), "backing": top}
			if c.Encrypted() {
				g.secrets["key"], node["encrypt"] = c.Encryption, args{"format": storage.LUKS, "key-secret": "key"}
			}
			g.files, g.nodes, top = append(g.files, l.File), append(g.nodes, node), name // the files only confine the daemon
		}
		return j.open(ctx, g, func(m *storagedaemon.Monitor) {
			disk := source{data: nbd.Export{Socket: m.Export("disk", args{"node-name": top}), Name: "disk"}}
			m.Then(func() error {
				return j.copyTo(ctx, d, disk, func(_ context.Context, write func(qcow2.Output) error) error { return write(out) })
			})
		})
	})
}
