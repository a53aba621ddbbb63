package deps

import (
	"cmp"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
)

// VolumeResult describes a volume that a command has created or changed. v is zero if LVM could not be queried.
func VolumeResult(name string, v model.Volume, format string, virtual int64) api.VolumeResult {
	return api.VolumeResult{Volume: name, Path: Device(name), Format: cmp.Or(format, FormatRaw), UUID: v.ID.LV, Size: v.Size, VirtualSize: virtual}
}

// WithResult adds a typed result to a verdict. Finish uses it if Command.Result would have to query LVM again.
func WithResult(v command.Verdict, result any) (_ command.Verdict, err error) {
	v.Answer, err = json.Marshal(result)
	return v, err
}
