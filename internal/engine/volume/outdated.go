package volume

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
)

// Outdated returns a sentence about an old layer or a leftover, which names the current disk if there is one. For any other
// volume, it returns "" without any I/O.
func (ins *Inspector) Outdated(ctx context.Context, v model.Volume) string {
	if v.Outdated() == "" {
		return ""
	}
	text := v.Name() + " " + v.Outdated()
	all, err := ins.Catalog.ManagedVolumes(ctx)
	tolerate.Log(ctx, "find the current volume of a disk", err) // the sentence is true without it
	disks := model.DisksOf(all)
	current := disks.Current(disks.Of(v).ID)

	uses, err := ins.usesOf(ctx, ins.scanner(true), true, append([]model.Volume{v}, current...)...)
	tolerate.Log(ctx, "find the guest of a disk", err)
	for _, u := range uses {
		if u.Volume != v.Name() && u.Part == api.PartDisk {
			return fmt.Sprintf("%s; for the current disk, specify %s (%s)", text, api.DiskName(u.Guest, u.Target), u.Volume)
		}
	}
	if len(current) > 0 {
		return fmt.Sprintf("%s; for the current disk, specify %s", text, current[0].Name())
	}
	for _, u := range uses { // an overlay that virsh has added has no identity
		if u.Part == api.PartBacking {
			return fmt.Sprintf("%s; for the current disk, specify %s", text, api.DiskName(u.Guest, u.Target))
		}
	}
	return text
}
