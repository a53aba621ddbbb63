package cluster

import (
	"context"

	"virtlvm/internal/api"
)

func (m mortalVirt) Freeze(_ context.Context, uuid string) error {
	return guardedErr(m.k, "freeze", func() error { return m.call(uuid, func(string) error { return nil }) })
}

func (m mortalVirt) SwitchToOverlays(ctx context.Context, uuid string, _ []string, overlays map[string]api.Image) error {
	push := func(name string) error {
		for target, image := range overlays {
			if err := m.h.Virt.PushOverlay(ctx, name, target, image.Path); err != nil {
				return err
			}
		}
		return nil
	}
	return guardedErr(m.k, "switch to overlays", func() error { return m.slowly(func() error { return m.call(uuid, push) }) })
}
