package snapshot

import (
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/imagefile"
)

// volumeExport implements volume.export: a snapshot to a file whose extension selects the format.
type volumeExport struct{ volumeSnapshot }

func (k volumeExport) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.ExportArgs, snapshotPlan]{
		Place:     func(ctx context.Context, a api.ExportArgs) (string, error) { return k.placeFile(ctx, a.Volume, a.File) },
		Plan:      k.planExport,
		Explain:   explain,
		Work:      k.work,
		Judge:     k.judge,
		Unplanned: exportPlan,
		Result:    k.result,
	})
}

// exportPlan returns the part of a plan that the arguments determine.
func exportPlan(a api.ExportArgs) snapshotPlan {
	return snapshotPlan{
		SnapshotArgs: api.SnapshotArgs{Volume: a.Volume, To: a.File, Format: a.Format, ToFormat: a.ToFormat, Bandwidth: a.Bandwidth},
		Export:       true,
	}
}

func (k volumeExport) planExport(ctx context.Context, a api.ExportArgs) (command.Plan, error) {
	if !filepath.IsAbs(a.File) {
		return command.Plan{}, refuse.BadRequest("invalid destination %q: specify the absolute path of a file", a.File)
	}
	if a.ToFormat == "" {
		a.ToFormat = imagefile.FormatByName(a.File)
		if copyplan.CheckFormat(&a.ToFormat, "") != nil {
			return command.Plan{}, refuse.BadRequest("cannot export to %s: the format %s is not supported; use the extension .raw or .qcow2",
				a.File, a.ToFormat)
		}
	}
	return k.plan(ctx, exportPlan(a))
}
