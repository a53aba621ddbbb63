package move

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/domain"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
	"virtlvm/internal/virt"
)

// redefine points every definition on this host that uses the source of a move at its destination. Peers call it.
func (k mover) redefine(ctx context.Context, _ string, req api.RedefineRequest) (api.RedefineAnswer, error) {
	if err := kit.CheckFormat(&req.Format, kit.FormatRaw); err != nil {
		return api.RedefineAnswer{}, err
	}
	return k.redefineHere(ctx, req, sync.OnceValue(func() error {
		src, err := k.Engine.Lookup(ctx, req.From.Name)
		if err == nil && !src.HasTag(model.TagSuperseded) {
			return kit.InUse("%s is not tagged %s", src.Name(), model.TagSuperseded)
		}
		if err == nil || kit.IsNotFound(err) {
			_, err = k.Engine.Lookup(ctx, req.To)
		}
		return err
	}))
}

func (k mover) redefineHere(ctx context.Context, req api.RedefineRequest, verify func() error) (a api.RedefineAnswer, err error) {
	all, err := k.Definitions()
	if err != nil {
		return a, kit.Undetermined("cannot read the guest definitions on %s: %v", k.Host, err)
	}
	for _, dom := range all {
		for _, disk := range dom.Disks {
			at, err := k.IsAt(disk.Source, req.From.Name, model.VolumeID{VG: req.From.VGUUID, LV: req.From.LVUUID})
			if at {
				if err = verify(); err == nil {
					err = k.Virt.RedefineDisk(ctx, dom.UUID, disk.Target, diskSource(disk.Source), virt.DiskSource{Path: kit.Device(req.To), Format: req.Format})
				}
			}
			switch {
			case at && (kit.OutcomeUnknown(ctx, err) || api.KindOf(err) == api.KindUnreachable):
				return a, err
			case err != nil:
				a.Failed = append(a.Failed, fmt.Sprintf("guest %s on %s cannot start until disk %s is changed to %s with 'virsh edit': %v", dom.Name, k.Host, disk.Target, kit.Device(req.To), err))
			case at:
				a.Updated = append(a.Updated, dom.Name)
			}
		}
	}
	return a, nil
}

// redefinition is the result of updating the definitions of a cluster.
type redefinition struct {
	notes  string
	failed bool // a definition on a reachable host still uses the source
}

// redefineAll updates the definitions on every host after a disk has moved.
func (k mover) redefineAll(ctx context.Context, d moveDisk, r *redefinition) error {
	// After a long interruption the source may be in use again.
	if src, err := k.Engine.Lookup(ctx, d.Volume); !kit.IsNotFound(err) && (err != nil || src.ID != d.SourceID || !src.HasTag(model.TagSuperseded)) {
		return err
	}
	req := api.RedefineRequest{From: api.LentVolume{VGUUID: d.SourceID.VG, LVUUID: d.SourceID.LV, Name: d.Volume}, To: d.Dest, Format: d.ToFormat}
	a, err := k.redefineHere(ctx, req, func() error { return nil })
	if err != nil {
		return err
	}
	r.fail(a.Failed)
	hosts, err := k.Engine.Hosts(ctx)
	if err != nil {
		r.notes += fmt.Sprintf("; warning: the list of hosts is incomplete, so definitions elsewhere may still use %s: %v", d.Volume, err)
	}
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		if host == k.Host {
			continue
		}
		a, err := api.RedefineAnswer{}, errors.New("the host is down")
		if in, member := hosts[host][kit.VGOf(d.Volume)]; !member || in.State != model.HostDead {
			err = k.Peers.Call(ctx, host, api.RoutePeerRedefine, req, &a)
		}
		if err != nil {
			r.notes += fmt.Sprintf("; warning: definitions on %s were not updated (%s): if a guest there uses %s, change it to %s with 'virsh edit'", host, kit.OneLine(err.Error()), d.Volume, kit.Device(d.Dest))
		}
		if len(a.Updated) > 0 {
			r.notes += fmt.Sprintf("; %s is now also in the definition of %s on %s", d.Dest, strings.Join(a.Updated, ", "), host)
		}
		r.fail(a.Failed)
	}
	return ctx.Err()
}

func (r *redefinition) fail(messages []string) {
	for _, m := range messages {
		r.notes, r.failed = r.notes+"; "+m, true
	}
}

// verdict is that of a move whose data has arrived: it has not succeeded if it leaves a guest unable to start.
func (r *redefinition) verdict(moved string) command.Verdict {
	if r.failed {
		return kit.NotDone("the data was moved, but not every definition could be updated%s; %s", r.notes, moved)
	}
	return kit.Done("%s%s", moved, r.notes)
}

// redefinable refuses a move that a definition on another host could not follow.
func (k mover) redefinable(ctx context.Context, src storage.Volume, toVG string) error {
	hosts, _ := k.Engine.Hosts(ctx) // a lockspace that cannot be read is not judged
	for _, u := range src.Uses {
		_, known := hosts[k.Host][toVG]
		_, member := hosts[u.Host][toVG]
		switch {
		case u.Part != api.PartDisk || u.Host == k.Host:
		case u.UUID == "":
			return kit.Unsupported("%s %s; the virtlvm release there cannot update that definition: upgrade it, or undefine the guest there", src.Name(), storage.Describe(u))
		case known && !member:
			return kit.Unsupported("%s %s; that host has not joined %s: run 'vgchange --lockstart %s' there, or undefine the guest there", src.Name(), storage.Describe(u), toVG, toVG)
		}
	}
	return nil
}

func diskSource(s domain.Source) virt.DiskSource {
	if s.Pool != "" {
		return virt.DiskSource{Pool: s.Pool, Volume: s.Volume}
	}
	return virt.DiskSource{Path: s.Path}
}
