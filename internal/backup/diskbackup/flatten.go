package diskbackup

import (
	"context"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/disk/qcow2"
)

// Flatten writes a full image with the content of a chain of backups. The same content always gives the same bytes, however
// the chain is divided. Only the Files, Libvirt and Progress of the Job are used.
func (j Job) Flatten(ctx context.Context, from backupdir.Source, out qcow2.Output) (err error) {
	c := from.Chain
	d := &disk{Disk: &backupdir.Disk{Target: c.Target, Source: c.Images[0].File.Path, VirtualSize: c.VirtualSize, Encryption: c.Encryption}}
	if d.keys, err = (backupdir.Reader{FS: j.Files}).Keys(ctx, c); err != nil {
		return err
	}
	return j.exportChain(ctx, from, func(ctx context.Context, chain nbd.Export) error {
		return j.copyTo(ctx, d, source{data: chain}, func(_ context.Context, write func(qcow2.Output) error) error { return write(out) })
	})
}
