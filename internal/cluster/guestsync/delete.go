package guestsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// The deletion of a stopped guest's record and copies. It is the last part of the command, which has removed the volumes.
//
// Steps:
//  1. Leave a notice for each host that is down (notices.go).
//  2. If the guest has a record, remove its registered tag, so that no host defines the guest again, and then its sections.
//  3. Have the other live hosts purge their copies, and then purge this host's. Each removes the state before the definition.
//  4. Leave a notice for each host that has failed at that.
//  5. Erase the record. Remove it too, unless it has notices.
//
// Commit point: none of these steps. The command has passed its own, the deleting tag on the guest's volumes or record, so
// they only go forward. For the other hosts, the registration ends with the removal of the tag in step 2.
//
// After a crash: the command's repetition does what is missing. If this host stays down, the command can be repeated on
// another, which finds the guest by a remaining definition or by the name in the record. A host with a notice refuses to
// start the guest, and purges its copy by itself. A host that is neither told nor has a notice keeps its copy until
// the repetition.

// purgeQuery is the request of callPurge.
type purgeQuery struct {
	UUID string `json:"uuid"`
	// shared includes state on a file system that other hosts may mount. A host that learns of the deletion late must
	// leave that alone, because it may belong to a new guest.
	shared bool
}

// Delete removes the record of a stopped guest, registered or not, and its copies on all hosts. It can be repeated. The
// hosts that it has missed get a notice, for which it creates a record in vg if necessary.
func (r *Registry) Delete(ctx context.Context, w activation.Owner, uuid, name, vg string) (missed map[string]error, err error) {
	live, missed, err := r.liveAndDownHosts(ctx, vg)
	if err != nil {
		return nil, err
	}
	if err := r.postNotices(ctx, w, uuid, name, vg, model.TagDeleted, missed); err != nil {
		return nil, err
	}
	hadRecord, err := r.clearRecord(ctx, w, uuid, name)
	if err != nil {
		return nil, err
	}

	_, missing := hosts.Ask(ctx, hosts.Group{Names: live}, r.engine.Remote.Branching("tells"), callPurge, nil, purgeQuery{UUID: uuid})
	failed := statesync.ReasonsOf(missing)
	late := r.CheckNotDeleted(uuid) != nil // this host has missed an earlier deletion of the guest
	if err := r.purge(ctx, purgeQuery{UUID: uuid, shared: !late}); err != nil {
		failed[r.engine.Host] = err
	}

	interrupted := ctx.Err()
	postErr := r.postNotices(ctx, w, uuid, name, vg, model.TagDeleted, failed)
	if err := errors.Join(interrupted, postErr); err != nil {
		return nil, err
	}

	maps.Copy(missed, failed)
	if !hadRecord && len(missed) == 0 { // no notice has created one either
		return missed, nil
	}
	return missed, r.dropRecord(ctx, w, uuid)
}

// clearRecord ends the registration of a guest and deletes all sections of its record. It reports whether there is a record.
func (r *Registry) clearRecord(ctx context.Context, w activation.Owner, uuid, name string) (found bool, err error) {
	writer, err := r.records.Open(ctx, w, uuid, name, "")
	if errors.Is(err, record.ErrNone) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	tags := []string{model.TagRegistered}
	for _, prefix := range []string{model.TagEdited, model.TagStopped, model.TagRenamed} {
		tags = append(tags, writer.Volume.TagsWith(prefix)...)
	}
	if err := r.engine.Editor.Retag(ctx, w, writer.Volume, nil, tags); err != nil {
		return true, err
	}

	clear(writer.Sections)
	return true, writer.Save(ctx)
}

// dropRecord erases the record of a deleted guest, and removes it unless it has notices.
func (r *Registry) dropRecord(ctx context.Context, w activation.Owner, uuid string) error {
	writer, err := r.records.Open(ctx, w, uuid, "", "")
	if err != nil {
		return err
	}
	if !writer.Volume.AwaitsHost() {
		return writer.RemoveIfEmpty(ctx) // until then, a repetition finds it by the name
	}

	// The volume stays for its notices, so RemoveIfEmpty only erases it.
	writer.Name = "" // a new guest may take it
	if err := writer.RemoveIfEmpty(ctx); err != nil {
		return err
	}
	return r.engine.Editor.Retag(ctx, w, writer.Volume, nil, writer.Volume.TagsWith(model.TagDeleting))
}

// answerPurge removes this host's copy of a guest that another host is deleting.
func (r *Registry) answerPurge(ctx context.Context, _ string, query purgeQuery) (api.None, error) {
	if err := statesync.CheckUUID(query.UUID); err != nil {
		return api.None{}, err
	}
	return api.None{}, r.purge(ctx, query)
}

// purge removes all that this host has of a deleted guest. The definition goes after the state, because it has the paths.
// It must be called without the guest's turn.
func (r *Registry) purge(ctx context.Context, query purgeQuery) error {
	uuid := query.UUID
	var local localCopy
	err := r.inTurn(ctx, uuid, func() (err error) {
		local, err = r.forgetAndPurgeState(query)
		return err
	})
	if err != nil {
		return err
	}

	if local.domain != nil {
		if err := r.Local.Change(ctx, uuid, func(turn *definition.Turn) error { return turn.Purge(ctx) }); err != nil {
			return err
		}
		name := local.domain.Name
		r.engine.Health.Event(api.EventGuest, name, fmt.Sprintf("removed the definition and state of the deleted guest %s", name))
	}
	r.engine.Health.Set(topicFormer+uuid, nil)
	return r.purgeFiles(uuid)
}

// forgetAndPurgeState is the part of purge that needs the guest's turn. It returns the copy whose definition remains.
func (r *Registry) forgetAndPurgeState(query purgeQuery) (localCopy, error) {
	uuid := query.UUID
	if r.liveness(uuid) != running.Gone {
		return localCopy{}, inUse("it is running on %s; stop it there", r.engine.Host)
	}
	local, err := r.files.read(uuid, r.memory(uuid).entry.Name)
	if err != nil {
		return localCopy{}, err
	}

	// A cached listing must not bring the guest back.
	if volume, cached := r.engine.Catalog.CachedRecord(uuid); cached {
		r.engine.Catalog.ForgetRecord(volume.VG, uuid)
	}
	r.forget(uuid)

	stateErr := r.purgeState(uuid, local, query.shared)
	tpmErr := r.states.PurgeKeptTPM(uuid)
	return local, errors.Join(stateErr, tpmErr)
}

// purgeState removes the NVRAM and TPM state of a guest with the copies that were set aside, unless another guest uses it.
// shared includes state on a file system that other hosts may mount.
func (r *Registry) purgeState(uuid string, local localCopy, shared bool) error {
	defined, err := r.Defined()
	if err != nil {
		return err
	}

	if local.domain == nil { // it may have run here without a definition
		local.state, err = r.states.Leftovers(uuid, "")
		if err != nil {
			return err
		}
	}

	atEarlierPaths := maps.Clone(r.former.get(uuid).Files)
	for _, location := range local.state {
		delete(atEarlierPaths, location.Path)

		file := r.Resolver.Root + location.Path
		mayRemove := shared || gueststate.Local(filepath.Dir(file))
		if !mayRemove || gueststate.OtherUser(location.Path, uuid, defined, r.Resolver) != "" {
			continue
		}
		if _, err := gueststate.Capture(file); err != nil { // too large or too unusual for state
			name := r.nameOf(uuid)
			r.engine.Health.Event(api.EventGuest, name, fmt.Sprintf("kept %s of the deleted guest %s: %v", location.Path, name, err))
			continue
		}
		if err := gueststate.Purge(file); err != nil {
			return fmt.Errorf("cannot remove %s: %w", location.Path, err)
		}
	}
	return r.removeState(uuid, atEarlierPaths)
}

// purgeFiles removes the files that virtlvm keeps for a guest. It goes on after an error.
func (r *Registry) purgeFiles(uuid string) error {
	paths := []string{
		filepath.Join(r.Dir, "kept", "earlier", uuid),
		r.nvramMoveFile(uuid).Path,
	}
	paths = append(paths, r.states.Paths(uuid)...)
	paths = append(paths,
		filepath.Join(model.DirBitmaps.Path(r.State), uuid),
		filepath.Join(model.DirStateReceipts.Path(r.State), uuid+".json"),
	)
	paths = append(paths, r.keptCopies(uuid)...)

	runsErr := running.RunsIn(r.State).Forget(uuid)
	noteErr := r.former.update(uuid, func(former *note) { *former = note{} })
	errs := []error{runsErr, noteErr}
	for _, path := range paths {
		errs = append(errs, os.RemoveAll(path))
	}
	return errors.Join(errs...)
}
