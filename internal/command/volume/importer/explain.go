package importer

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/ingest"
)

func (volumeImport) Explain(_ context.Context, d *command.Description, p ingest.Plan) error {
	d.Change(command.NewVolumeObject(p.Volume), "content", "", "a copy of "+p.Source).Detail = api.FormatSize(p.Size)
	return nil
}
