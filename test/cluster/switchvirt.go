package cluster

import "context"

func (v engineVirt) AwaitOperation(ctx context.Context, uuid string) error {
	all, err := v.h.Virt.List()
	for _, g := range all {
		if g.UUID == uuid {
			return v.h.Virt.AwaitOperation(ctx, g.Name)
		}
	}
	return err
}
