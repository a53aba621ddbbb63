package deps

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
)

// MissingFormatTags selects the tags for a format or an encryption that a volume does not state yet.
func MissingFormatTags(v model.Volume, tags []string) (missing []string) {
	for _, prefix := range []string{model.TagFormat, model.TagLUKS} {
		if len(v.TagsWith(prefix)) == 0 {
			missing = append(missing, model.Volume{Tags: tags}.TagsWith(prefix)...)
		}
	}
	return missing
}

// RecordFormat tags a volume that is about to leave its guest's definition with the format and encryption stated there.
// Otherwise, it would count as raw afterwards. The command can do without the tags, so a failure is a warning.
func RecordFormat(ctx context.Context, d Deps, w activation.Work, name string) {
	if err := recordFormat(ctx, d, w, name); err != nil && !IsNotFound(err) {
		api.Warn(ctx, api.WarnOther, "", "cannot record the format of %s, so specify --format when you use it again: %v", name, err)
	}
}

func recordFormat(ctx context.Context, d Deps, w activation.Work, name string) error {
	v, err := d.Engine.Lookup(ctx, name)
	if err != nil || v.Format() != "" {
		return err
	}
	content := d.Engine.Describe(ctx, v, "")
	if content.FormatErr != nil {
		return content.FormatErr
	}
	missing := MissingFormatTags(v, content.Image.Tags())
	if len(missing) == 0 || content.Image.Sliced {
		return nil
	}
	return d.Engine.Retag(ctx, w, v, missing, nil)
}
