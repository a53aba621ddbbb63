package cluster

import (
	"context"
	"fmt"
)

func (v engineVirt) FlushDisks(ctx context.Context, uuid string) error {
	name, err := v.h.Virt.NameOf(uuid)
	if err != nil {
		return err
	}
	if name == "" {
		return fmt.Errorf("no guest has the UUID %s", uuid)
	}
	return v.h.Virt.FlushDisks(ctx, name)
}
