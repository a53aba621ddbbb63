package snapshot

import (
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/imagefile"
)

// volumeExport implements volume.export: a snapshot to a file whose extension selects the format.
type volumeExport struct{ volumeSnapshot }

// Place implements deps.Command.
func (k volumeExport) Place(ctx context.Context, a api.ExportArgs) (string, error) {
	return k.placeFile(ctx, a.Volume, a.File)
}

func (k volumeExport) Plan(ctx context.Context, a api.ExportArgs) (command.Plan, error) {
	if !filepath.IsAbs(a.File) {
		return command.Plan{}, deps.BadRequest("invalid destination %q: specify the absolute path of a file", a.File)
	}
	if a.ToFormat == "" {
		if a.ToFormat = imagefile.FormatByName(a.File); deps.CheckFormat(&a.ToFormat, "") != nil {
			return command.Plan{}, deps.BadRequest("cannot export to %s: the format %s is not supported; use the extension .raw or .qcow2",
				a.File, a.ToFormat)
		}
	}
	return k.plan(ctx, snapshotPlan{
		SnapshotArgs: api.SnapshotArgs{Volume: a.Volume, To: a.File, Format: a.Format, ToFormat: a.ToFormat, Bandwidth: a.Bandwidth},
		Export:       true,
	})
}

func (k volumeExport) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var a api.ExportArgs
	if err := deps.DecodeArgs(c.Args, &a); err != nil {
		return command.Verdict{}, err
	}
	return k.product(c, snapshotPlan{SnapshotArgs: api.SnapshotArgs{Volume: a.Volume, To: a.File}, Export: true}).Investigate(ctx, k.Deps, c)
}
