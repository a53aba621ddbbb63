package restore

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
)

// planPort adapts the definition of a backup that another distribution or release has made.
func (k restorer) planPort(ctx context.Context, p *plan, source []byte) error {
	host, err := k.Virt.Platform(ctx)
	if err != nil { // libvirt still refuses what it cannot run
		tolerate.Warn(ctx, "compare the hardware in the backup with this host", err)
		return nil
	}
	port, changes, err := domainedit.PlanPort(source, domainedit.Destination{
		Graphics: host.Graphics, Video: host.Video, Security: host.Security,
		Machine: func(machine string) string {
			if host.Machines[machine] != "" {
				return ""
			}
			return host.Machines[platform.Family(machine)]
		},
		Exists: func(path string) bool {
			_, err := k.Files.Stat(ctx, path)
			return !inventory.IsGone(err)
		},
	})
	if err != nil {
		return err
	}
	if len(changes) > 0 {
		api.Warn(ctx, api.WarnOther, k.Host, "%s lacks hardware of the backup, so the guest gets %s", k.Host, strings.Join(changes, ", "))
	}
	if len(changes) > 0 || port.Emulator {
		p.Port = &port
	}
	return nil
}
