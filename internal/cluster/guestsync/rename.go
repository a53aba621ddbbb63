package guestsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// renameQuery is the request of callRename.
type renameQuery struct {
	UUID string `json:"uuid"`
	From string `json:"from,omitempty"` // for a repetition, which finds the new name
	To   string `json:"to"`
}

// RenameCopies renames a stopped guest that is not registered, first on this host and then on the others. It can be
// repeated. The hosts that it has missed get a notice, for which it creates a record in vg if necessary.
func (r *Registry) RenameCopies(ctx context.Context, w activation.Work, uuid, from, to, vg string) (missed map[string]error, err error) {
	q := renameQuery{uuid, from, to}
	live, missed, err := r.liveAndDownHosts(ctx, vg)
	if err == nil {
		err = r.renameCopy(ctx, q, false)
	}
	if err == nil {
		err = r.postNotices(ctx, w, uuid, to, vg, model.TagRenamed, missed)
	}
	if err != nil {
		return nil, err
	}
	failed := tell(ctx, r, live, callRename, uuid, q)
	maps.Copy(missed, failed)
	return missed, errors.Join(ctx.Err(), r.postNotices(ctx, w, uuid, to, vg, model.TagRenamed, failed))
}

// answerRename answers callRename.
func (r *Registry) answerRename(ctx context.Context, _ string, q renameQuery) (none struct{}, err error) {
	if err := checkUUID(q.UUID); err != nil {
		return none, err
	}
	return none, r.renameCopy(ctx, q, false)
}

// renameCopy renames this host's copy of a guest. Its NVRAM is complete at the path in the definition at every step. If late,
// a new guest may have the former name, and with it the former path on a shared file system.
func (r *Registry) renameCopy(ctx context.Context, q renameQuery, late bool) error {
	local, err := r.files.read(q.UUID, q.To)
	if err := cmp.Or(derive.CheckFileName(q.To), err); err != nil || local.domain == nil {
		return err
	}
	if local.domain.Name != q.To {
		q.From = local.domain.Name
	}
	all, err := r.Defined()
	if err != nil {
		return err
	}
	var former, path string
	for _, l := range local.state {
		if l.Name == gueststate.NVRAM {
			former, path = derive.RenamedNVRAM(l.Path, q.To, q.From), derive.RenamedNVRAM(l.Path, q.From, q.To)
		}
	}
	moves := q.From != "" && former != path && (!late || gueststate.Local(r.Resolver.Root+former))
	if local.domain.Name != q.To {
		if err := r.checkRenamable(local.domain, q.To, path, all); err != nil {
			return err
		}
		if err := r.renameDefinition(ctx, local, q.To, moves); err != nil {
			return err
		}
	}
	if !moves || gueststate.OtherUser(former, q.UUID, all, r.Resolver) != "" {
		return nil
	}
	if err := r.moveKeptCopies(q.UUID, former, path); err != nil {
		return err
	}
	return gueststate.Replace(r.Resolver.Root+former, gueststate.Item{}, labelOutdated)
}

// moveKeptCopies lets the NVRAM that was set aside follow a renamed guest, so that it is deleted with that guest, and
// not with a new one of the former name.
func (r *Registry) moveKeptCopies(uuid, from, to string) error {
	all, err := r.Defined()
	if err != nil || from == to || gueststate.OtherUser(from, uuid, all, r.Resolver) != "" {
		return err
	}
	if err := gueststate.MoveReplaced(r.Resolver.Root+from, r.Resolver.Root+to); err != nil {
		return fmt.Errorf("cannot move the replaced copies of %s: %w", from, err)
	}
	return nil
}

func (r *Registry) checkRenamable(dom *domain.Domain, to, nvram string, all []*domain.Domain) error {
	saved, _, err := r.imageOf(dom, nil)
	_, free := r.files.readFile(to)
	switch {
	case err != nil:
		return err
	case saved, r.liveness(dom.UUID) != running.Gone:
		return inUse("it is running or saved on %s; shut it down", r.engine.Host)
	case free == nil:
		return inUse("another guest is named %s on %s; rename or delete that one", to, r.engine.Host)
	case nvram == "" || nvram == derive.RenamedNVRAM(nvram, to, dom.Name): // the path stays
		return nil
	}
	if other := gueststate.OtherUser(nvram, dom.UUID, all, r.Resolver); other != "" {
		return inUse("guest %s uses %s on %s; choose another name", other, nvram, r.engine.Host)
	}
	return nil
}

// renameDefinition copies the NVRAM if it moves, points the definition at the copy, and then changes the name.
func (r *Registry) renameDefinition(ctx context.Context, local localCopy, to string, moves bool) error {
	from := local.domain.Name
	for _, l := range local.state {
		path := derive.RenamedNVRAM(l.Path, from, to)
		if l.Name != gueststate.NVRAM || path == l.Path {
			continue
		}
		if moves {
			item, err := gueststate.Capture(r.Resolver.Root + l.Path)
			if err == nil && item.Exists() {
				err = gueststate.Restore(r.Resolver.Root+path, item, labelDiverged)
			}
			if err != nil {
				return fmt.Errorf("cannot move its NVRAM: %w", err)
			}
		}
		doc, err := derive.Renamed([]byte(local.definition.XML), to)
		if err == nil {
			doc, err = derive.WithChains(doc, from, nil) // libvirt cannot rename a guest by defining it
		}
		if err == nil {
			err = r.define(ctx, doc)
		}
		if err != nil {
			return err
		}
	}
	return r.Libvirt.Rename(ctx, local.domain.UUID, to)
}
