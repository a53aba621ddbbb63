package node

import (
	"context"

	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/service/autobackup"
	"virtlvm/internal/service/backfill"
	"virtlvm/internal/service/bitmaps"
	"virtlvm/internal/service/browse"
)

func (n *Node) newBackfill() *backfill.Service {
	d := n.Deps()
	return &backfill.Service{
		Env: n.Engine.Env, Health: n.Engine.Health, Engine: d.Engine, Virt: d.Virt, Guests: d.Guests, Definitions: d.Definitions,
		Local: d.Local(), Disks: d.GuestDisks(), Files: d.Files, RunDir: d.Dirs.Run, Commands: d.Commands,
		StoredBacking: d.Sources().StoredBacking,
	}
}

func (n *Node) scratchSweeper() autobackup.ScratchSweeper {
	d := n.Deps()
	return autobackup.ScratchSweeper{Engine: d.Engine, Remove: d.Scratch().RemoveScratch, Commands: d.Commands, Log: d.Log}
}

func (n *Node) bitmapPorts() bitmaps.Ports {
	d := n.Deps()
	return bitmaps.Ports{Guests: d.Guests, Definitions: d.Definitions, Disks: d.GuestDisks(), Files: d.Files, Secrets: d.Virt, Log: d.Log}
}

func (n *Node) browsePorts() browse.Ports {
	d := n.Deps()
	return browse.Ports{
		Jobs: d.Jobs, Commands: d.Commands, Log: d.Log, BackupsChanged: d.BackupsChanged,
		Open:   func(ctx context.Context, q backups.Request) (backups.Opened, error) { return backups.Open(ctx, d, q) },
		Review: func(ctx context.Context, path string) { backups.Review(ctx, d, path) },
		ReportOrigin: func(ctx context.Context, key string, origin offsite.Origin) {
			backups.ReportOrigin(ctx, d, key, origin)
		},
	}
}
