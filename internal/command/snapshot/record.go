package snapshot

import (
	"cmp"
	"context"
	"errors"
	"reflect"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
)

// load reads a guest and its record without a lock.
func (k base) load(ctx context.Context, name string) (*subject, error) {
	if err := k.Registry.Refresh(ctx, name); err != nil {
		return nil, err
	}
	dom, running, err := k.Local().Find(name)
	if err != nil && api.KindOf(err) != api.KindNotFound {
		return nil, err
	}
	if dom == nil {
		return k.loadUndefined(ctx, name)
	}

	firstVG, err := k.GuestDisks().FirstVG(ctx, dom, writable(dom))
	if err != nil {
		return nil, err
	}
	stored, err := k.Records().Read(ctx, dom.UUID, firstVG)
	if err != nil && !errors.Is(err, record.ErrNone) {
		return nil, err
	}

	guest := &subject{dom: dom, running: running, vg: cmp.Or(stored.Volume.VG, firstVG), stored: stored.Volume.VG != ""}
	return guest, guest.adopt(stored)
}

// loadUndefined reads a guest that this host neither runs nor defines from its record alone.
func (k base) loadUndefined(ctx context.Context, name string) (*subject, error) {
	stored, err := k.Records().Find(ctx, name)
	if errors.Is(err, record.ErrNone) {
		return nil, api.Errorf(api.KindNotFound,
			"guest %s is not defined on %s and has no snapshots; check the name with %s", name, k.Host, api.Advise("virtlvm list"))
	}
	if err != nil {
		return nil, err
	}

	guest := &subject{vg: stored.Volume.VG, stored: stored.Volume.VG != ""}
	return guest, guest.adopt(stored)
}

// identify reads as much of a guest as lock needs. If the definition suffices, it saves the read of the record, and the tree
// is empty until lock has read it.
func (k base) identify(ctx context.Context, name string) (*subject, error) {
	dom, running, err := k.Local().Find(name)
	if err != nil {
		return k.load(ctx, name)
	}
	if !running && k.Registry.Registered(dom.UUID) { // the definition may have to be refreshed from the record
		return k.load(ctx, name)
	}

	vg, err := k.GuestDisks().FirstVG(ctx, dom, writable(dom))
	if err != nil {
		return nil, err
	}
	if vg == "" {
		return k.load(ctx, name)
	}
	return &subject{Tree: chain.New(dom.Name, dom.UUID), dom: dom, running: running, vg: vg}, nil
}

// adopt takes the tree from a record. After an error, the tree is empty.
func (s *subject) adopt(stored record.Record) error {
	tree, err := record.Snapshots.Read(stored)
	s.Tree = tree
	if err != nil {
		return err
	}

	byDelegates, _ := delegatedSection.Read(stored) //nolint:errcheck // all snapshots are then an administrator's
	s.delegated = byDelegates.Keys
	expiries, _ := record.SnapshotExpiries.Read(stored) //nolint:errcheck // no snapshot expires then
	s.expiries = *expiries

	if s.dom != nil { // the guest may have been renamed
		s.Guest = s.dom.Name
		s.UUID = s.dom.UUID
	}
	return nil
}

// lock acquires the record, which excludes the commands of all hosts, and reads it again.
func (k base) lock(ctx context.Context, key string, guest *subject) error {
	return k.lockWith(ctx, k.Records().Open, key, guest)
}

// opener is record.Store.Open or record.Store.Await.
type opener func(ctx context.Context, w activation.Owner, uuid, name, vg string) (*record.Writer, error)

func (k base) lockWith(ctx context.Context, open opener, key string, guest *subject) error {
	guest.work = activation.Owner{Key: key, Guest: guest.UUID}
	writer, err := open(ctx, guest.work, guest.UUID, guest.Guest, guest.vg)
	if err != nil {
		return err
	}
	guest.record = writer

	// Holds without a guest prevent its start. A command that holds more than the record keeps its owner.
	if !guest.running && len(k.Engine.HoldsBy(guest.work.ID())) <= 1 {
		guest.work.Guest = ""
	}
	return guest.adopt(writer.Record)
}

// hasChanged brings the definition of a locked guest up to date, and reports whether it was edited, started or stopped since it
// was read.
func (k base) hasChanged(ctx context.Context, guest *subject) (bool, error) {
	if err := k.Registry.Refresh(ctx, guest.UUID); err != nil {
		return false, err
	}
	dom, running, err := k.Local().Find(guest.Guest)
	if tolerate.Failed(err) {
		return false, err
	}
	if running && guest.running { // its commands all run on this host, one at a time
		return false, nil
	}
	return running != guest.running || !reflect.DeepEqual(dom, guest.dom), nil
}

// save stores the tree, or removes it if nothing depends on it.
func (base) save(ctx context.Context, guest *subject) error {
	if err := guest.putDelegated(); err != nil {
		return err
	}
	if err := guest.putExpiries(); err != nil {
		return err
	}
	return record.Snapshots.Save(ctx, guest.record, guest.Tree)
}
