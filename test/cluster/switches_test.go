package cluster

import "context"

func (v virtOf) AwaitOperation(ctx context.Context, uuid string) error {
	return engineVirt{h: v.h}.AwaitOperation(ctx, uuid)
}
