package copyplan

import (
	"cmp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
)

// CheckFormat validates an image format, and sets an empty one to otherwise.
func CheckFormat(format *string, otherwise string) error {
	switch *format {
	case "":
		*format = otherwise
	case storage.Raw, storage.Qcow2:
	default:
		return api.Errorf(api.KindBadRequest, "unsupported format %q; specify raw or qcow2", *format)
	}
	return nil
}

// ThinFormat sets the format that --thin implies, or refuses another one.
func ThinFormat(thin bool, format *string) error {
	if !thin {
		return nil
	}
	*format = cmp.Or(*format, storage.Qcow2)
	if *format != storage.Qcow2 {
		return api.Errorf(api.KindBadRequest, "a thin volume must be qcow2, not %s; omit the format or --thin", *format)
	}
	return nil
}

// IsThinTag reports whether only thin volumes have a tag.
func IsThinTag(tag string) bool { return tag == model.TagThin || strings.HasPrefix(tag, model.TagSize) }

// WithoutThin returns the tags of a copy that is not thin.
func WithoutThin(tags []string) []string { return slices.DeleteFunc(slices.Clone(tags), IsThinTag) }

// WithThin returns the tags of a thin copy. They are unchanged unless they declare qcow2.
func WithThin(tags []string, virtual int64) []string {
	if !slices.Contains(tags, model.TagFormat+storage.Qcow2) {
		return tags
	}
	return append(WithoutThin(tags), model.ThinTags(virtual)...)
}

// IsThin reports whether tags are those of a thin volume.
func IsThin(tags []string) bool { return slices.Contains(tags, model.TagThin) }

// MissingFormatTags selects the tags for a format or an encryption that a volume does not state yet.
func MissingFormatTags(v model.Volume, tags []string) (missing []string) {
	for _, prefix := range []string{model.TagFormat, model.TagLUKS} {
		if len(v.TagsWith(prefix)) == 0 {
			missing = append(missing, model.Volume{Tags: tags}.TagsWith(prefix)...)
		}
	}
	return missing
}
