package snapshot

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// subject is a guest and its snapshots.
type subject struct {
	*chain.Tree
	dom      *domain.Domain // the running guest, or else its definition on this host, or nil
	running  bool
	current  lookup.Guest // set by find and open
	outdated string       // a volume in dom that is no longer the guest's current layer
	vg       string       // of the record
	stored   bool         // the record exists

	// Set by lock.
	record *record.Writer
	work   activation.Work
}

func (s *subject) snapshot(name string) (*chain.Snapshot, error) {
	if found := s.Find(name); found != nil {
		return found, nil
	}
	return nil, api.Errorf(api.KindNotFound, "guest %s has no snapshot %q; see 'virtlvm snapshot list %[1]s'", s.Guest, name)
}

func (s *subject) targets() []command.Target {
	all := []command.Target{deps.GuestTarget(s.UUID, s.Guest)}
	for _, top := range s.Active {
		all = append(all, command.Target{Volume: s.Layers[top].ID, Name: s.Layers[top].Volume})
	}
	return all
}

// checkNoDeletion refuses a guest with an unfinished deletion, which only a deletion can resume.
func (s *subject) checkNoDeletion() error {
	if p := s.Pending; p != nil && p.Op == chain.Delete {
		return deps.InUse("command %s on %s has not finished deleting snapshot %q of guest %s; wait for it, or repeat 'virtlvm snapshot delete'", p.Command, p.Host, p.Snapshot, s.Guest)
	}
	return nil
}

// place selects the host with the current copy of the guest.
func (k base) place(ctx context.Context, guest string) (string, error) { return k.HostOf(ctx, guest) }

// find returns a guest that this host can work on. It changes nothing.
func (k base) find(ctx context.Context, guest string) (*subject, error) {
	s, err := k.resolve(ctx, guest, k.load)
	if err != nil {
		return nil, err
	}
	return s, k.observe(ctx, s)
}

// open is find with the record locked. It settles an interrupted create or revert.
func (k base) open(ctx context.Context, key, guest string) (*subject, error) {
	s, err := k.resolve(ctx, guest, k.identify)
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
	if _, err := deps.ReleaseHolds(ctx, k.Engine, key); err != nil {
		return nil, err
	}
	return k.open(ctx, key, guest)
}

// resolve reads a guest, which no host need define. It refuses one that runs on another host or has a managed-save
// image.
func (k base) resolve(ctx context.Context, guest string, read func(context.Context, string) (*subject, error)) (*subject, error) {
	g, err := k.Lookup().Resolve(ctx, guest)
	if err == nil {
		err = g.CheckHere()
	}
	if err != nil && api.KindOf(err) != api.KindNotFound {
		return nil, err
	}
	s, err := read(ctx, guest)
	if err != nil {
		return nil, err
	}
	if g.UUID != s.UUID { // only the record has this name
		if g, err = k.Lookup().Identify(ctx, lookup.Query{Name: s.Guest, UUID: s.UUID}); err != nil && api.KindOf(err) != api.KindNotFound {
			return nil, err
		}
	}
	s.current = g
	return s, cmp.Or(g.CheckHere(), g.CheckNotSaved())
}

// checkDestroyable refuses to discard or merge layers unless this host knows the guest's current disks.
func (s *subject) checkDestroyable() error {
	if s.Pending != nil { // the definitions differ until the operation is settled
		return nil
	}
	return cmp.Or(s.current.CheckCertain(), s.current.CheckCurrent())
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
