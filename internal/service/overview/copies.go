package overview

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/foreign"
)

// describeCopies adds the copies that fill drives while their guests run. It asks the hosts only if one is unfinished.
func (c *Cluster) describeCopies(ctx context.Context, all []api.GuestResources, volumes map[string]api.Volume) {
	waiting := map[string]*api.DiskCopy{} // by volume
	for _, r := range all {
		for i := range r.Drives {
			drive := &r.Drives[i]
			drive.Copy = copyInto(ctx, model.Volume{Tags: volumes[drive.Source].Tags})
			if drive.Copy != nil && drive.Copy.State == api.CopyWaiting {
				waiting[drive.Source] = drive.Copy
			}
		}
	}
	if len(waiting) == 0 {
		return
	}

	for _, host := range c.Commands(ctx, 1, true) {
		for _, command := range host.Commands {
			if command.Kind != api.KindVolumeFlatten || !command.Finished.IsZero() {
				continue
			}
			if i := slices.IndexFunc(command.Targets, func(name string) bool { return waiting[name] != nil }); i >= 0 {
				addProgress(waiting[command.Targets[i]], command.Progress)
			}
		}
	}
}

// copyInto returns what the tags of a volume say about its copy, or nil if it has none.
func copyInto(ctx context.Context, v model.Volume) *api.DiskCopy {
	sources, err := foreign.SourcesOf(v)
	tolerate.Log(ctx, "read the sources of an import", err) // a start reports that
	described := &api.DiskCopy{Kind: api.CopyOfImport, State: api.CopyWaiting}
	for _, source := range sources {
		described.Sources = append(described.Sources, source.Path)
	}

	_, hasBacking := v.HasTagOf(model.TagLink) // as after an administrator has ended the import by removing its tag
	switch {
	case v.Importing() && v.HasTag(model.TagSourceChanged):
		described.State = api.CopyChanged
	case v.Importing():
	case v.HasTag(model.TagRestoring):
		described.Kind = api.CopyOfRestore
	case len(sources) > 0 && !hasBacking && !v.HasTag(model.TagSourceChanged):
		described.State = api.CopyComplete
	default:
		return nil
	}
	return described
}

func addProgress(described *api.DiskCopy, progress *api.Progress) {
	described.State = api.CopyRunning
	if progress != nil {
		described.Done = progress.Done
		described.Total = progress.Total
		described.Left = progress.Left
	}
}
