package guestsync

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine/activation"
)

// A notice is a tag on a guest's record that tells one host about a deletion or a rename that it has missed. The host
// applies it and deletes the tag. A record that has nothing else is removed with its last notice.

var errDown = errors.New("it is down")

// CheckNotDeleted refuses a guest that was deleted while this host was unavailable. It runs no program: a start has just
// listed the VGs of the guest.
func (r *Registry) CheckNotDeleted(uuid string) error {
	if r.engine.Catalog.CachedHasTag(model.RecordLV(uuid), model.TagDeleted+r.engine.Host) {
		return inUse("the guest was deleted while %s was unavailable, and this host is about to remove its definition; see %s",
			r.engine.Host, api.Advise("virtlvm status"))
	}
	return nil
}

// postNotices leaves a notice for each host. notice is model.TagDeleted or model.TagRenamed. It creates a missing record in vg.
func (r *Registry) postNotices(ctx context.Context, w activation.Owner, uuid, name, vg, notice string, missed map[string]error) error {
	if len(missed) == 0 {
		return nil
	}
	var tags []string
	for host := range missed {
		tags = append(tags, notice+host)
	}
	slices.Sort(tags)

	writer, err := r.records.Open(ctx, w, uuid, name, vg)
	if err != nil {
		return err
	}
	if err := writer.Save(ctx); err != nil { // the name, which a host with a notice of a rename reads
		return err
	}
	return r.engine.Editor.Retag(ctx, w, writer.Volume, tags, nil)
}

// liveAndDownHosts returns the other live hosts, and an error for each host that is down. If not all lockspaces are
// readable, that of vg is enough.
func (r *Registry) liveAndDownHosts(ctx context.Context, vg string) (live []string, missed map[string]error, err error) {
	live, down, err := r.engine.Cluster.Membership(ctx)
	if err != nil {
		live, down, err = r.engine.Cluster.Membership(ctx, vg)
	}
	if err != nil {
		return nil, nil, undetermined("%v", err)
	}

	missed = map[string]error{}
	for _, host := range down {
		missed[host] = errDown
	}
	live = slices.DeleteFunc(live, func(host string) bool { return host == r.engine.Host })
	return live, missed, nil
}

// applyNotices applies the notices for this host that the latest listings contain.
func (r *Registry) applyNotices(ctx context.Context) {
	select {
	case r.notices <- struct{}{}:
		defer func() { <-r.notices }()
	case <-ctx.Done():
		return
	}

	// An earlier problem is cleared unless it occurs again, because a notice can also be withdrawn.
	problems := map[string]*alarm.Problem{}
	for _, uuid := range r.unapplied {
		problems[uuid] = nil
	}
	r.unapplied = nil

	for key := range r.unremoved.Range {
		uuid, _ := key.(string)
		r.logFailure(uuid, r.removeIfEmpty(view.New(ctx), uuid))
	}

	for _, notice := range []string{model.TagDeleted, model.TagRenamed} {
		for _, volume := range r.engine.Catalog.CachedTagged(notice + r.engine.Host) {
			uuid, _ := volume.HasTagOf(model.TagRecord)
			if statesync.CheckUUID(uuid) != nil {
				continue
			}
			if err := r.applyNotice(view.New(ctx), uuid, volume.VG, notice); err != nil {
				problems[uuid] = alarm.MissedNotice.If(err, alarm.About{Guest: r.nameOf(uuid), UUID: uuid})
				r.unapplied = append(r.unapplied, uuid)
			}
		}
	}

	for uuid, problem := range problems {
		r.engine.Health.Set(topicNotice+uuid, problem)
	}
}

// applyNotice applies a notice for this host if a locked listing confirms it, and then deletes it.
func (r *Registry) applyNotice(ctx context.Context, uuid, vg, notice string) error {
	tag := notice + r.engine.Host
	volume, found, err := r.engine.Catalog.FindLocked(ctx, vg, model.RecordLV(uuid))
	if err != nil {
		return err
	}
	if !found || !volume.HasTag(tag) {
		return nil
	}

	registered := volume.HasTag(model.TagRegistered)
	switch {
	case notice == model.TagDeleted:
		err = r.purge(ctx, purgeQuery{UUID: uuid})
	case !registered: // a registered guest gets its name with the stored definition
		err = r.applyRename(ctx, uuid, vg)
	}
	if err != nil {
		return err
	}
	if err := r.engine.Editor.Retag(ctx, registryWork(uuid), volume, nil, []string{tag}); err != nil {
		return err
	}

	if registered {
		r.Scan(ctx, vg)
		return nil
	}
	return r.removeIfEmpty(ctx, uuid)
}

// applyRename gives this host's copy of a guest the name in its record.
func (r *Registry) applyRename(ctx context.Context, uuid, vg string) error {
	rec, err := r.records.Read(ctx, uuid, vg)
	if err != nil {
		return err
	}
	return r.renameCopy(ctx, renameQuery{UUID: uuid, To: rec.Name}, true)
}
