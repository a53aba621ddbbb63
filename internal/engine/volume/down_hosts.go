package volume

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/locking"
)

// lastUsedOnDownHost completes the sentence "VOLUME ..." if a host that is down was the last to lock a volume. That host cannot
// be asked about its unregistered guests, and the lease is the only trace that they leave on the storage.
func (ins *Inspector) lastUsedOnDownHost(ctx context.Context, v model.Volume) (why string, _ error) {
	history, known := ins.Commands.Locks.For(v.VG).(locking.OwnerHistory)
	_, incomplete := v.HasTagOf(model.TagIncomplete)
	_, record := v.HasTagOf(model.TagRecord)
	unusable := incomplete || record || v.HasTag(model.TagSuperseded) || v.HasTag(model.TagScratch)
	if !known || unusable {
		return "", nil
	}
	down, err := ins.downHosts(ctx, v.VG)
	if err != nil || len(down) == 0 {
		return "", err
	}
	host, _, err := history.LastOwner(ctx, v)
	if err != nil || !slices.Contains(down, host) {
		return "", err
	}
	return fmt.Sprintf("was last used on %s, which is down and may have an unregistered guest that needs it; "+
		"wait for that host, or remove it with 'virtlvm host remove %[1]s'", host), nil
}

// downHosts lists the hosts of a VG that are alive in no lockspace, unless they were removed. The VG may be new since the last pass.
func (ins *Inspector) downHosts(ctx context.Context, vg string) (down []string, _ error) {
	live, err := ins.Cluster.HostsWith(ctx, vg)
	if err != nil {
		return nil, err
	}
	members, err := ins.Cluster.Locks.Hosts(ctx, vg)
	for _, h := range members {
		absent := h.State == model.HostDead && h.Name != ins.Host && !slices.Contains(live, h.Name)
		if absent && h.Name != "" && !ins.Cluster.Scope.Retired(vg, h) {
			down = append(down, h.Name)
		}
	}
	return down, err
}

// checkDownHosts refuses to delete a volume that a host may need when it returns.
func (ins *Inspector) checkDownHosts(ctx context.Context, v model.Volume) error {
	if l, leaving := v.Leaving(); leaving {
		return api.Errorf(api.KindInUse, "%s may be the only complete copy of a disk that command %s was moving to %s; start its guest with "+
			"'virtlvm guest start GUEST' or, to give it up, run 'lvchange --deltag %s %[1]s'", v.Name(), l.Command, l.To, l.Tag())
	}
	why, err := ins.lastUsedOnDownHost(ctx, v)
	if err != nil || why == "" {
		return err
	}
	return api.Errorf(api.KindInUse, "%s %s; if you know that the volume is unused, "+
		"first run 'virtlvm volume activate %[1]s' and 'virtlvm volume deactivate %[1]s'", v.Name(), why)
}
