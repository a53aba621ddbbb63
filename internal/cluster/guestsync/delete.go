package guestsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// purgeQuery is the request of callPurge.
type purgeQuery struct {
	UUID string `json:"uuid"`
	// shared includes state on a file system that other hosts may mount. A host that learns of the deletion late must
	// leave that alone, because it may belong to a new guest.
	shared bool
}

// Delete removes the record of a stopped guest, registered or not, and its copies on all hosts. It can be repeated. The
// hosts that it has missed get a notice, for which it creates a record in vg if necessary.
func (r *Registry) Delete(ctx context.Context, w activation.Work, uuid, name, vg string) (missed map[string]error, err error) {
	live, missed, err := r.liveAndDownHosts(ctx, vg)
	if err == nil {
		err = r.postNotices(ctx, w, uuid, name, vg, model.TagDeleted, missed)
	}
	if err != nil {
		return nil, err
	}
	// Without a registration, no host defines the guest again.
	wr, err := r.records.Open(ctx, w, uuid, name, "")
	if err == nil {
		tags := slices.Concat([]string{model.TagRegistered}, wr.Volume.TagsWith(model.TagEdited), wr.Volume.TagsWith(model.TagStopped), wr.Volume.TagsWith(model.TagRenamed))
		if err = r.engine.Editor.Retag(ctx, w, wr.Volume, nil, tags); err == nil {
			clear(wr.Sections)
			err = wr.Save(ctx)
		}
	}
	if err != nil && !errors.Is(err, record.ErrNone) {
		return nil, err
	}
	failed := tell(ctx, r, live, callPurge, uuid, purgeQuery{UUID: uuid})
	if err := r.purge(ctx, purgeQuery{uuid, r.CheckNotDeleted(uuid) == nil}); err != nil {
		failed[r.engine.Host] = err
	}
	if err := errors.Join(ctx.Err(), r.postNotices(ctx, w, uuid, name, vg, model.TagDeleted, failed)); err != nil {
		return nil, err
	}
	if maps.Copy(missed, failed); wr == nil && len(missed) == 0 {
		return missed, nil
	}
	return missed, r.dropRecord(ctx, w, uuid)
}

// dropRecord erases the record of a deleted guest, and removes it unless it has notices.
func (r *Registry) dropRecord(ctx context.Context, w activation.Work, uuid string) error {
	wr, err := r.records.Open(ctx, w, uuid, "", "")
	if err != nil {
		return err
	}
	if !wr.Volume.AwaitsHost() {
		return wr.RemoveIfEmpty(ctx) // until then, a repetition finds it by the name
	}
	wr.Name = "" // a new guest may take it
	if err := wr.RemoveIfEmpty(ctx); err != nil {
		return err
	}
	return r.engine.Editor.Retag(ctx, w, wr.Volume, nil, wr.Volume.TagsWith(model.TagDeleting))
}

// answerPurge answers callPurge.
func (r *Registry) answerPurge(ctx context.Context, _ string, q purgeQuery) (none struct{}, err error) {
	if err := checkUUID(q.UUID); err != nil {
		return none, err
	}
	return none, r.purge(ctx, q)
}

// purge removes all that this host has of a deleted guest. The definition goes after the state, because it has the paths.
// It must be called without the guest's turn.
func (r *Registry) purge(ctx context.Context, q purgeQuery) error {
	uuid := q.UUID
	var local localCopy
	if err := r.inTurn(ctx, uuid, func() (err error) {
		if r.liveness(uuid) != running.Gone {
			return inUse("it is running on %s; stop it there", r.engine.Host)
		}
		if local, err = r.files.read(uuid, r.memory(uuid).entry.Name); err != nil {
			return err
		}
		if v, cached := r.engine.Catalog.CachedRecord(uuid); cached {
			r.engine.Catalog.ForgetRecord(v.VG, uuid)
		}
		r.withGuest(uuid, func(g *guestMemory) { g.purged = r.purges.Add(1) })
		r.forget(uuid)
		return errors.Join(r.purgeState(uuid, local, q.shared), r.purgeKeptTPM(uuid))
	}); err != nil {
		return err
	}
	if local.domain != nil {
		if err := r.Libvirt.Purge(ctx, uuid); err != nil {
			return err
		}
		r.engine.Health.Event(api.EventGuest, local.domain.Name, fmt.Sprintf("removed the definition and state of the deleted guest %s", local.domain.Name))
	}
	r.engine.Health.Set(topicFormer+uuid, nil)
	return r.purgeFiles(uuid)
}

// purgeState removes the NVRAM and TPM state of a guest with the copies that were set aside, unless another guest uses it.
func (r *Registry) purgeState(uuid string, local localCopy, shared bool) error {
	all, err := r.Defined()
	if err != nil {
		return err
	}
	earlier := maps.Clone(r.former.get(uuid).Files)
	for _, l := range local.state {
		delete(earlier, l.Path)
		file := r.Resolver.Root + l.Path
		if !shared && !gueststate.Local(filepath.Dir(file)) || gueststate.OtherUser(l.Path, uuid, all, r.Resolver) != "" {
			continue
		}
		if _, err := gueststate.Capture(file); err != nil { // too large or too unusual for state
			r.engine.Health.Event(api.EventGuest, local.domain.Name, fmt.Sprintf("kept %s of the deleted guest %s: %v", l.Path, local.domain.Name, err))
		} else if err := gueststate.Purge(file); err != nil {
			return fmt.Errorf("cannot remove %s: %w", l.Path, err)
		}
	}
	return r.removeState(uuid, earlier)
}

// purgeFiles removes the files that virtlvm keeps for a guest.
func (r *Registry) purgeFiles(uuid string) error {
	paths := []string{filepath.Join(r.Dir, "kept", "earlier", uuid), filepath.Join(r.State, "bitmaps", uuid), filepath.Join(r.State, "receipts", uuid+".json")}
	kept, _ := os.ReadDir(filepath.Join(r.Dir, "kept")) //nolint:errcheck // it need not exist
	for _, entry := range kept {
		path := filepath.Join(r.Dir, "kept", entry.Name())
		doc, _ := os.ReadFile(path)                      //nolint:errcheck // a directory has no UUID
		if owner, _ := domain.UUID(doc); owner == uuid { //nolint:errcheck // an invalid file belongs to no guest
			paths = append(paths, path)
		}
	}
	err := errors.Join(running.RunsIn(r.State).Forget(uuid), r.former.update(uuid, func(n *note) { *n = note{} }))
	for _, path := range paths {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
