package step

import (
	"context"

	"virtlvm/internal/base/model"
)

// volume is a device path with the device-mapper UUID that it must have.
type volume struct {
	Path string `json:"path"`
	UUID string `json:"uuid"`
}

type same []volume

// SameStep returns a step that fails unless each name still refers to the same volume. Hours can pass between the
// activation of a volume and the step that copies it.
func SameStep(vols ...model.Volume) []string {
	var s same
	for _, v := range vols {
		s = append(s, volume{"/dev/" + v.Name(), v.ID.DMUUID()})
	}
	return commandLine("same", s)
}

func (s same) run(_ context.Context, h Host) error {
	for _, v := range s {
		if err := h.Devices.Verify(v.Path, v.UUID); err != nil {
			return err
		}
	}
	return nil
}
