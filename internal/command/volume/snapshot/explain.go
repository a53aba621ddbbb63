package snapshot

import (
	"context"
	"path/filepath"

	"virtlvm/internal/command"
)

func (volumeSnapshot) Explain(_ context.Context, d *command.Description, p snapshotPlan) error {
	destination := command.NewVolumeObject(p.To)
	if filepath.IsAbs(p.To) {
		destination = command.Object{Name: "file " + p.To}
	}
	d.Change(destination, "content", "", "a copy of "+p.Volume).ID = p.SourceID.LV
	return nil
}
