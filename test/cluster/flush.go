package cluster

import (
	"context"
	"fmt"
)

func (v engineVirt) FlushDisks(ctx context.Context, uuid string) error {
	guests, err := v.h.Virt.List()
	if err != nil {
		return err
	}
	for _, g := range guests {
		if g.UUID == uuid {
			return v.h.Virt.FlushDisks(ctx, g.Name)
		}
	}
	return fmt.Errorf("no guest has the UUID %s", uuid)
}
