package cluster

import "context"

func (v engineVirt) AwaitOperation(ctx context.Context, uuid string) error {
	name, err := v.h.Virt.NameOf(uuid)
	if name == "" {
		return err
	}
	return v.h.Virt.AwaitOperation(ctx, name)
}
