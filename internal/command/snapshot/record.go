package snapshot

import (
	"cmp"
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
)

// load reads a guest and its record without a lock.
func (k base) load(ctx context.Context, guest string) (*subject, error) {
	if err := k.Registry.Refresh(ctx, guest); err != nil {
		return nil, err
	}
	dom, running, err := k.Local().Find(guest)
	if err != nil && api.KindOf(err) != api.KindNotFound {
		return nil, err
	}
	s := &subject{dom: dom, running: running}
	var r record.Record
	if dom == nil {
		if r, err = k.Records().Find(ctx, guest); errors.Is(err, record.ErrNone) {
			err = api.Errorf(api.KindNotFound, "guest %s is not defined on %s and has no snapshots; check the name with 'virtlvm guest list --all'", guest, k.Host)
		}
	} else {
		if s.vg, err = deps.FirstVG(ctx, k.Deps, dom, writable(dom)); err != nil {
			return nil, err
		}
		if r, err = k.Records().Read(ctx, dom.UUID, s.vg); errors.Is(err, record.ErrNone) {
			err = nil
		}
	}
	if err != nil {
		return nil, err
	}
	s.vg, s.stored = cmp.Or(r.Volume.VG, s.vg), r.Volume.VG != ""
	return s, s.adopt(r)
}

// identify is load for a caller that locks the record next. It saves the read if the definition suffices.
func (k base) identify(ctx context.Context, guest string) (*subject, error) {
	if dom, running, err := k.Local().Find(guest); err == nil && (running || !k.Registered(dom.UUID)) {
		vg, err := deps.FirstVG(ctx, k.Deps, dom, writable(dom))
		if err != nil {
			return nil, err
		}
		if vg != "" {
			return &subject{Tree: chain.New(dom.Name, dom.UUID), dom: dom, running: running, vg: vg}, nil
		}
	}
	return k.load(ctx, guest)
}

// adopt takes the tree from a record. The guest may have been renamed.
func (s *subject) adopt(r record.Record) (err error) {
	if s.Tree, err = record.Snapshots.Read(r); err == nil && s.dom != nil {
		s.Guest, s.UUID = s.dom.Name, s.dom.UUID
	}
	return err
}

// lock acquires the record, which excludes the commands of all hosts, and reads it again.
func (k base) lock(ctx context.Context, key string, s *subject) (err error) {
	s.work = activation.Work{Key: key, Guest: s.UUID}
	if s.record, err = k.Records().Open(ctx, s.work, s.UUID, s.Guest, s.vg); err != nil {
		return err
	}
	// Holds without a guest prevent its start. A command that holds more than the record keeps its owner.
	if !s.running && len(k.Engine.HoldsBy(s.work.Owner())) <= 1 {
		s.work.Guest = ""
	}
	return s.adopt(s.record.Record)
}

// save stores the tree, or removes it if nothing depends on it.
func (base) save(ctx context.Context, s *subject) error {
	return record.Snapshots.Save(ctx, s.record, s.Tree)
}
