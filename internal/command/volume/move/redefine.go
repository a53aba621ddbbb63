package move

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// redefinition is the result of updating the definitions of a cluster.
type redefinition struct {
	notes  string
	failed bool // a definition on a reachable host still uses the source
}

// redefineAll updates the definitions on every host after a disk has moved.
func (k mover) redefineAll(ctx context.Context, key string, d moveDisk, r *redefinition) error {
	if reused, err := k.reused(ctx, key, d); reused || err != nil {
		return err
	}
	req := k.redefineRequest(ctx, key, d)
	a, err := k.redefineHere(ctx, req, func(string) bool { return false }, func() error { return nil })
	if err != nil {
		return err
	}
	r.fail(a.Failed)
	if err := k.publish(ctx, a.Updated, d.Users); err != nil {
		return err
	}
	registered := len(d.Users) == 1 && k.Registered(d.Users[0].UUID)
	var mu sync.Mutex
	answers := map[string]api.RedefineAnswer{}
	missed := k.Updater().Each(ctx, func(host string) (err error) {
		var a api.RedefineAnswer
		if d.fromFile() || d.toFile() {
			a, err = callRedefineFile.Do(ctx, k.Peers, host, req)
		} else {
			a, err = callRedefine.Do(ctx, k.Peers, host, req.RedefineRequest)
		}
		mu.Lock()
		defer mu.Unlock()
		answers[host] = a
		return err
	})
	if registered { // publish has reported them
		clear(missed)
	}
	for _, host := range slices.Sorted(maps.Keys(missed)) {
		api.Warn(ctx, api.WarnNotUpdated, host, "definitions on %s were not updated (%s): if a guest there uses %s, change it to %s with 'virtlvm guest resolve GUEST --keep %s' or 'virsh edit'",
			host, api.OneLine(missed[host].Error()), d.Volume, pathOf(d.Dest), k.Host)
	}
	for _, host := range slices.Sorted(maps.Keys(answers)) {
		if updated := answers[host].Updated; len(updated) > 0 {
			r.notes += fmt.Sprintf("; %s is now also in the definition of %s on %s", d.Dest, strings.Join(updated, ", "), host)
		}
		r.fail(answers[host].Failed)
	}
	return cmp.Or(k.declare(ctx, d), ctx.Err())
}

// declare adds the backing chain of a file that has become a volume, whose header AppArmor's helper cannot read. A host
// that misses it still has a correct definition.
func (k mover) declare(ctx context.Context, d moveDisk) error {
	if d.Declare == nil || d.toFile() {
		return nil
	}
	v, err := k.Engine.Lookup(ctx, d.Dest)
	if err == nil {
		_, err = k.Redeclare(ctx, v, d.Declare[1:])
	}
	if deps.IsNotFound(err) {
		return nil
	}
	return err
}

// publish stores the changed definitions of registered guests, which the other hosts then follow.
func (k mover) publish(ctx context.Context, updated []string, users []diskUser) error {
	for _, u := range users {
		updated = append(updated, u.Guest)
	}
	slices.Sort(updated)
	for _, name := range slices.Compact(updated) {
		if e, registered := k.Registry.Lookup(name); registered {
			if err := k.Updater().Publish(ctx, e.UUID, false); err != nil {
				api.Warn(ctx, api.WarnNotUpdated, "", "the record of guest %s is not updated yet: %v", name, err)
			}
		}
	}
	return ctx.Err()
}

// reused reports whether the source is in use again, as it may be after a long interruption.
func (k mover) reused(ctx context.Context, key string, d moveDisk) (bool, error) {
	if d.fromFile() {
		src, err := k.source(ctx, key, d)
		return src.exists && !src.superseded, err
	}
	src, err := k.Engine.Lookup(ctx, d.Volume)
	if deps.IsNotFound(err) {
		return false, nil
	}
	return src.ID != d.SourceID || !src.HasTag(model.TagSuperseded), err
}

func (r *redefinition) fail(messages []string) {
	for _, m := range messages {
		r.notes, r.failed = r.notes+"; "+m, true
	}
}

// verdict is that of a move whose data has arrived: it has not succeeded if it leaves a guest unable to start.
func (r *redefinition) verdict(moved string) command.Verdict {
	if r.failed {
		return deps.NotDone("the data was moved, but not every definition could be updated%s; %s", r.notes, moved)
	}
	return deps.Done("%s%s", moved, r.notes)
}

// redefinable refuses a move that a definition on another host could not follow.
func (k mover) redefinable(ctx context.Context, src storage.Volume, toVG string) error {
	hosts, err := k.Engine.Hosts(ctx)
	tolerate.Warn(ctx, "check that all hosts of the guest have the destination", err)
	for _, u := range src.Uses {
		_, known := hosts[k.Host][toVG]
		_, member := hosts[u.Host][toVG]
		switch {
		case u.Part != api.PartDisk || u.Host == k.Host:
		case u.UUID == "":
			return deps.Unsupported("%s %s; the virtlvm release there cannot update that definition: upgrade it, or undefine the guest there", src.Name(), storage.Describe(u))
		case known && !member:
			return deps.Unsupported("%s %s; that host has not joined %s: run 'vgchange --lockstart %s' there, or undefine the guest there", src.Name(), storage.Describe(u), toVG, toVG)
		}
	}
	return nil
}

// redefineRequest describes a completed move to the hosts that may define its guest.
func (k mover) redefineRequest(ctx context.Context, key string, d moveDisk) api.RedefineFileRequest {
	from := api.LentVolume{VGUUID: d.SourceID.VG, LVUUID: d.SourceID.LV, Name: d.Volume}
	req := api.RedefineFileRequest{RedefineRequest: api.RedefineRequest{From: from, To: d.Dest, Format: d.ToFormat}, Key: key, Inode: d.File.Inode}
	if d.fromFile() {
		req.Guest = d.Users[0].UUID
	}
	if d.toFile() {
		f, err := k.Files.StatResolved(ctx, d.Dest)
		tolerate.Warn(ctx, "identify the new file for the other hosts", err)
		req.ToInode = f.Inode
	}
	return req
}
