package snapshot

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/chain"
	"virtlvm/internal/command"
	"virtlvm/internal/domain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
	"virtlvm/internal/record"
)

// subject is a guest and its snapshots.
type subject struct {
	*chain.Tree
	dom      *domain.Domain // the running guest, or else its definition on this host, or nil
	running  bool
	outdated string // a volume in dom that is no longer the guest's current layer
	vg       string // of the record
	stored   bool   // the record exists

	// Set by lock.
	record *record.Writer
	work   activation.Work
}

func (s *subject) snapshot(name string) (*chain.Snapshot, error) {
	if found := s.Find(name); found != nil {
		return found, nil
	}
	return nil, api.NewError(api.KindNotFound, fmt.Sprintf("guest %s has no snapshot %q; see 'virtlvm snapshot list %[1]s'", s.Guest, name))
}

func (s *subject) targets() []command.Target {
	all := []command.Target{kit.GuestTarget(s.UUID, s.Guest)}
	for _, top := range s.Active {
		all = append(all, command.Target{Volume: s.Layers[top].ID, Name: s.Layers[top].Volume})
	}
	return all
}

// checkNoDeletion refuses a guest with an unfinished deletion, which only a deletion can resume.
func (s *subject) checkNoDeletion() error {
	if p := s.Pending; p != nil && p.Op == chain.Delete {
		return kit.InUse("command %s on %s has not finished deleting snapshot %q of guest %s; wait for it, or repeat 'virtlvm snapshot delete'", p.Command, p.Host, p.Snapshot, s.Guest)
	}
	return nil
}

// place selects the host that runs the guest, or else one that defines it.
func (k base) place(ctx context.Context, guest string) (string, error) { return k.HostOf(ctx, guest) }

// find returns a guest that this host can work on. It changes nothing.
func (k base) find(ctx context.Context, guest string) (*subject, error) {
	s, err := k.load(ctx, guest)
	if err == nil {
		err = k.checkIdleElsewhere(ctx, s)
	}
	if err != nil {
		return nil, err
	}
	return s, k.observe(ctx, s)
}

// open is find with the record locked. It settles an interrupted create or revert.
func (k base) open(ctx context.Context, key, guest string) (*subject, error) {
	s, err := k.identify(ctx, guest)
	if err == nil {
		err = k.checkIdleElsewhere(ctx, s)
	}
	if err == nil {
		err = k.lock(ctx, key, s)
	}
	if err != nil {
		return nil, err
	}
	if s.Pending == nil || s.Pending.Op == chain.Delete {
		return s, k.observe(ctx, s)
	}
	if _, err := k.settle(ctx, s); err != nil {
		return nil, err
	}
	if _, err := kit.ReleaseHolds(ctx, k.Engine, key); err != nil {
		return nil, err
	}
	return k.open(ctx, key, guest)
}

// checkIdleElsewhere refuses a guest that runs on another host or has a managed-save image. The locks and tags of
// the layers protect against a host that does not respond.
func (k base) checkIdleElsewhere(ctx context.Context, s *subject) error {
	if s.running {
		return nil
	}
	hosts, _ := k.Engine.LiveHosts(ctx)
	for _, host := range append(hosts, k.Host) {
		var g api.GuestAnswer
		if host == k.Host {
			g.Saved = s.dom != nil && s.dom.Saved
		} else if k.Peers.Call(ctx, host, api.RoutePeerGuest, api.GuestQuery{UUID: s.UUID}, &g) != nil {
			continue
		}
		switch {
		case g.Present:
			return kit.InUse("guest %s is running on %s; run the command there", s.Guest, host)
		case g.Saved:
			return kit.InUse("guest %s has a managed-save image on %s that depends on its current disks; start the guest, or discard the image with 'virsh managedsave-remove %[1]s'", s.Guest, host)
		}
	}
	return nil
}

// writable returns the disks whose changes belong to the guest alone.
func writable(dom *domain.Domain) (disks []domain.Disk) {
	for _, d := range dom.Disks {
		if d.Drive() && d.Role == model.RoleWritable && !d.Transient {
			disks = append(disks, d)
		}
	}
	return disks
}

// homeVG returns the VG of the guest's first managed disk, if any.
func (k base) homeVG(ctx context.Context, dom *domain.Domain) string {
	for _, d := range writable(dom) {
		if v, managed, _ := k.VolumeOf(ctx, dom, d); managed {
			return v.VG
		}
	}
	return ""
}
