package cluster

import "context"

func (v virtOf) ForgetCheckpoints(_ context.Context, uuid, _ string) error {
	return v.call(uuid, func(string) error { return nil })
}

func (v virtOf) AbortJob(ctx context.Context, uuid string) error {
	return v.call(uuid, func(name string) error { return v.h.Virt.BackupEnd(ctx, name, "") })
}
