package daemon

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/san/lvm"
)

// pruneArchives limits LVM's archive of the managed VGs.
func (d *Daemon) pruneArchives(ctx context.Context) time.Duration {
	root := d.Config().Paths.Root
	if groups := d.Engine.Reporter.Spaces(); len(groups) > 0 {
		settings, err := lvm.New(d.exec, root+"/sys").Config(ctx, "backup/archive_dir")
		for _, g := range groups {
			if dir := settings["archive_dir"]; dir != "" {
				err = errors.Join(err, lvm.PruneArchive(root+dir, g.Name))
			}
		}
		if err != nil && ctx.Err() == nil {
			d.Log.Warn("cannot prune LVM's metadata archive; will retry", "err", err)
		}
	}
	return 10 * time.Minute
}
