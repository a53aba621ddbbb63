package cluster

import (
	"context"
	"os"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
)

// registryVirt is node.RegistryLibvirt on a fake libvirt.
type registryVirt struct {
	definition.Libvirt // the registry makes no device calls
	d                  *Daemon
}

func (v registryVirt) do(ctx context.Context, what, uuid string, f func(name string) error) error {
	if err := v.d.c.FaultOf(ctx, "libvirt "+what); err != nil {
		return err
	}
	if err := v.d.Host.LibvirtFault.Get(); err != nil {
		return err
	}
	return Around(ctx, v.d, "change", "libvirt "+what, func() error {
		if uuid == "" {
			return f("")
		}
		name, err := v.d.Host.Virt.NameOf(uuid)
		if err != nil {
			return api.NewError(api.KindUnreachable, err.Error())
		}
		return f(name)
	})
}

func (v registryVirt) Define(ctx context.Context, xml string) error {
	return v.do(ctx, "define", "", func(string) error {
		_, err := v.d.Host.Virt.Define(ctx, []byte(xml))
		return err
	})
}

func (v registryVirt) Undefine(ctx context.Context, uuid string) error {
	return v.do(ctx, "undefine", uuid, func(name string) error { return v.d.Host.Virt.UndefineStopped(ctx, name) })
}

func (v registryVirt) Purge(ctx context.Context, uuid string) error {
	return v.do(ctx, "undefine", uuid, func(name string) error {
		if name == "" {
			return nil
		}
		if err := v.d.Host.Virt.UndefineStopped(ctx, name); err != nil {
			return err
		}
		return os.RemoveAll(filepath.Join(v.d.Host.SavedDir(), name+".save"))
	})
}

func (v registryVirt) Rename(ctx context.Context, uuid, to string) error {
	return v.do(ctx, "domrename", uuid, func(name string) error {
		if name == to {
			return nil
		}
		return v.d.Host.Virt.Rename(ctx, name, to)
	})
}

func (v registryVirt) Start(ctx context.Context, uuid string) error {
	// libvirt continues a start whose caller has died.
	return v.do(ctx, "start", uuid, func(name string) error { return v.d.Host.Virt.Start(context.WithoutCancel(ctx), name) })
}

func (v registryVirt) RemoveManagedSave(ctx context.Context, uuid string) error {
	return v.do(ctx, "managedsave-remove", uuid, func(name string) error {
		return os.RemoveAll(filepath.Join(v.d.Host.SavedDir(), name+".save"))
	})
}

// ShutoffReason answers as libvirt does after a restart. The release hook is the usual source of the reason.
func (v registryVirt) ShutoffReason(ctx context.Context, uuid string) (reason string, err error) {
	err = v.do(ctx, "domstate", uuid, func(name string) error {
		active, err := v.d.Host.Virt.Active(name)
		if !active {
			reason = "unknown"
			if hidden := v.d.Host.hiddenReason.Load(); hidden != nil {
				reason = *hidden
			}
		}
		return err
	})
	return reason, err
}
