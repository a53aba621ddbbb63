package rig

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/rpc"
)

func (v virtOf) Grow(ctx context.Context, uuid string, wanted api.GuestSize) error {
	live, err := v.Migratable(ctx, uuid, rpc.InGuest)
	if err != nil {
		return err
	}
	growth, err := domainedit.GrowthOf(live, wanted)
	if err != nil || growth.To == growth.From {
		return err
	}
	return v.call(uuid, func(name string) error {
		if growth.To.CPUs > growth.From.CPUs {
			if err := v.h.Virt.AddCPUs(ctx, name, uint(growth.To.CPUs)); err != nil {
				return err
			}
		}
		if growth.Module == "" {
			return nil
		}
		return v.h.Virt.AddModule(ctx, name, growth.Module)
	})
}

// Online stands for an operating system that takes all that is plugged.
func (v virtOf) Online(ctx context.Context, uuid string) (api.GuestSize, error) {
	live, err := v.Migratable(ctx, uuid, rpc.InGuest)
	if err != nil {
		return api.GuestSize{}, err
	}
	return domainedit.Plugged(live)
}

func (f failingVirt) Grow(ctx context.Context, uuid string, wanted api.GuestSize) error {
	return doUnlessFailed(ctx, f.c, "libvirt Grow", func() error { return f.next.Grow(ctx, uuid, wanted) })
}

func (f failingVirt) Online(ctx context.Context, uuid string) (api.GuestSize, error) {
	return unlessFailed(ctx, f.c, "libvirt Online", func() (api.GuestSize, error) { return f.next.Online(ctx, uuid) })
}
